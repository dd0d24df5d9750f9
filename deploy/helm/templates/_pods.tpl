{{- /* What the pods of members and hooks share. */ -}}

{{- define "metastore.pod" -}}
automountServiceAccountToken: false
# Services with names such as `etcd` would become variables, which a member reads as settings.
enableServiceLinks: false
{{- if .Values.podSecurityContext }}
securityContext: {{ toJson .Values.podSecurityContext }}
{{- else if not (include "metastore.keepsRoot" .) }}
securityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  fsGroup: 65532
  seccompProfile: { type: RuntimeDefault }
{{- end }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" "serviceAccountName" }}
{{- with index $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "metastore.container" -}}
image: {{ quote .Values.image }}
{{- with .Values.imagePullPolicy }}
imagePullPolicy: {{ . }}
{{- end }}
terminationMessagePolicy: FallbackToLogsOnError
{{- if .Values.securityContext }}
securityContext: {{ toJson .Values.securityContext }}
{{- else if not (include "metastore.keepsRoot" .) }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}
{{- end }}

{{- /*
Not empty if the running pods have no security context, and the values ask for none. Their files belong to root.
Some kinds of volumes ignore fsGroup, so another user might be unable to open them.
*/ -}}
{{- define "metastore.keepsRoot" -}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace (include "metastore.name" .) }}
{{- if not (or .spec.template.spec.securityContext $.Values.podSecurityContext) }}true{{ end }}
{{- end }}
{{- end }}

{{- /* The variables and files of a member, except its data. The caller may add mounts. `pod` is a name to use instead of the pod's own. */ -}}
{{- define "metastore.environment" -}}
env:
  - name: POD
    {{- if .pod }}
    value: {{ .pod }}
    {{- else }}
    valueFrom: { fieldRef: { fieldPath: metadata.name } }
    {{- end }}
  {{- if ((.root.Values.auth).rootPassword).secret }}
  # The members serve nobody until they have enabled authentication. An older image ignores this.
  - { name: METASTORE_ROOT_PASSWORD_FILE, value: {{ include "metastore.rootPasswordFile" .root | quote }} }
  {{- end }}
  {{- range .root.Values.env }}
  - {{ toJson . }}
  {{- end }}
{{- with .root.Values.envFrom }}
envFrom: {{ toJson . }}
{{- end }}
volumeMounts:
  {{- range $for, $_ := omit (include "metastore.secrets" .root | fromYaml) "admin" }}
  - { name: {{ $for }}-certificates, mountPath: /etc/metastore/{{ $for }}, readOnly: true }
  {{- end }}
  {{- if ((.root.Values.auth).rootPassword).secret }}
  - { name: root, mountPath: /etc/metastore/root, readOnly: true }
  {{- end }}
  {{- range .root.Values.volumeMounts }}
  - {{ toJson . }}
  {{- end }}
{{- end }}

{{- /* The volumes for the secrets of a member. The caller may add volumes. */ -}}
{{- define "metastore.volumes" -}}
volumes:
  {{- range $for, $secret := omit (include "metastore.secrets" . | fromYaml) "admin" }}
  - { name: {{ $for }}-certificates, secret: { secretName: {{ quote $secret }} } }
  {{- end }}
  {{- with ((.Values.auth).rootPassword).secret }}
  - { name: root, secret: { secretName: {{ quote . }}, optional: true } }
  {{- end }}
{{- end }}
