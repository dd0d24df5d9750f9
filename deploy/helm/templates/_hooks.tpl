{{- /* When the hooks run, and how they reach the cluster. */ -}}

{{- /* Not empty unless the hooks are turned off, or Kubernetes shows no cluster, as when the upgrade of a parent chart adds this one. */ -}}
{{- define "metastore.hasPreUpgrade" -}}
{{- $isConnected := lookup "v1" "Service" .Release.Namespace "" }}
{{- $exists := lookup "v1" "Service" .Release.Namespace (printf "%s-members" (include "metastore.name" .)) }}
{{- if and (dig "preUpgrade" true (.Values.hooks | default dict)) (or $exists (not $isConnected)) }}true{{ end }}
{{- end }}

{{- /* Why a client with the new values cannot reach the running members before the upgrade. Empty if nothing is known against it. */ -}}
{{- define "metastore.whyUnreachable" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "metastore.name" .) }}
  {{- $secrets := include "metastore.secrets" $ | fromYaml }}
  {{- $why := "" }}
  {{- range compact (list $secrets.admin (($.Values.auth).rootPassword).secret) }}
    {{- if not (lookup "v1" "Secret" $.Release.Namespace .) }}{{ $why = printf "the secret %s does not exist" . }}{{ end }}
  {{- end }}
  {{- if ne (include "metastore.runningSecret" (dict "running" . "for" "clients")) (get $secrets "clients") }}
    {{- $why = "the certificate for clients changes" }}
  {{- end }}
  {{- $why }}
{{- end }}
{{- end }}

{{- /* Not empty unless Kubernetes shows that the pods stay as they are. */ -}}
{{- define "metastore.restartsPods" -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace (include "metastore.name" .) }}
{{- if ne (dig "metadata" "annotations" "checksum/pod" "" $running) (include "metastore.memberPod" . | sha256sum) }}true{{ end }}
{{- end }}

{{- /* Not empty if Kubernetes shows pods with another list of members. Unlike `replicas`, that list survives `kubectl scale`. */ -}}
{{- define "metastore.resizes" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "metastore.name" .) }}
{{- $flag := printf "--initial-cluster=%s" (include "metastore.members" $) }}
{{- if not (contains (toJson $flag) (toJson .spec.template.spec.containers)) }}true{{ end }}
{{- end }}
{{- end }}

{{- /* Not empty if Kubernetes shows that no pod is ready. */ -}}
{{- define "metastore.isDown" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "metastore.name" .) }}
{{- if not (.status).readyReplicas }}true{{ end }}
{{- end }}
{{- end }}

{{- /* The secret that the StatefulSet `running` uses `for` clients or members. */ -}}
{{- define "metastore.runningSecret" -}}
{{- range .running.spec.template.spec.volumes }}
  {{- if eq .name (printf "%s-certificates" $.for) }}{{ .secret.secretName }}{{ end }}
{{- end }}
{{- end }}

{{- /* A Job up to the command of its container. A failed one stays, with its log, until the hook runs again. */ -}}
{{- define "metastore.hook" -}}
{{- $values := .root.Values }}
{{- $labels := set (include "metastore.labels" .root | fromYaml) "app.kubernetes.io/component" "hook" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "metastore.name" .root }}-{{ .name }}
  labels: {{ toJson $labels }}
  annotations:
    helm.sh/hook: {{ .events }}
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: {{ .retries }}
  {{- if hasPrefix "pre-" .events }}
  # Less than Helm's default timeout: a pod that could not start must not act after Helm has given up.
  activeDeadlineSeconds: 240
  {{- end }}
  template:
    metadata:
      labels: {{ merge dict ($values.podLabels | default dict) $labels | toJson }}
      {{- with ($values.hooks).podAnnotations }}
      annotations: {{ toJson . }}
      {{- end }}
    spec:
      {{- include "metastore.pod" .root | nindent 6 }}
      {{- with ($values.affinity).nodeAffinity }}
      affinity: { nodeAffinity: {{ toJson . }} }
      {{- end }}
      restartPolicy: Never
      containers:
        - name: {{ .name }}
          {{- include "metastore.container" .root | nindent 10 }}
          {{- with ($values.hooks).resources }}
          resources: {{ toJson . }}
          {{- else }}
          resources: { requests: { cpu: 50m, memory: 128Mi }, limits: { memory: 128Mi } }
          {{- end }}
{{- end }}

{{- /* The command of a Job that removes members while their pods still run, and opens places for new pods. */ -}}
{{- define "metastore.memberApply" }}
          command:
            - metastorectl
            - member
            - apply
            - {{ include "metastore.members" . }}
            {{- if ((.Values.auth).rootPassword).secret }}
            - --user=root
            - --password-file={{ include "metastore.rootPasswordFile" . }}
            {{- end }}
{{- end }}

{{- define "metastore.rootPasswordFile" -}}
/etc/metastore/root/{{ .Values.auth.rootPassword.key | default "password" }}
{{- end }}

{{- /* The end of a Job that runs metastorectl: the options of its connection, and their files. With `optional`, it starts without them. */ -}}
{{- define "metastore.hookConnection" -}}
{{- $admin := (include "metastore.secrets" .root | fromYaml).admin }}
{{- $password := ((.root.Values.auth).rootPassword).secret }}
            - --endpoints={{ include "metastore.endpoints" .root }}
            {{- if $admin }}
            - --cacert=/etc/metastore/admin/ca.crt
            - --cert=/etc/metastore/admin/tls.crt
            - --key=/etc/metastore/admin/tls.key
            {{- end }}
          {{- if or $admin $password }}
          volumeMounts:
            {{- if $admin }}
            - { name: admin, mountPath: /etc/metastore/admin, readOnly: true }
            {{- end }}
            {{- if $password }}
            - { name: root, mountPath: /etc/metastore/root, readOnly: true }
            {{- end }}
      volumes:
        {{- with $admin }}
        - { name: admin, secret: { secretName: {{ quote . }}, optional: {{ $.optional }} } }
        {{- end }}
        {{- with $password }}
        - { name: root, secret: { secretName: {{ quote . }}, optional: {{ $.optional }} } }
        {{- end }}
          {{- end }}
{{- end }}
