{{- $name := include "metastore.name" . }}
{{- $hasPreUpgrade := include "metastore.hasPreUpgrade" . }}
{{- $hasPassword := ((.Values.auth).rootPassword).secret }}
{{- $isUnreachable := include "metastore.whyUnreachable" . }}

{{- /* cert-manager writes a new secret only after the upgrade, so the check would wait for it forever. */}}
{{- $awaitsSecret := false }}
{{- if lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- range include "metastore.issuedSecrets" . | fromYaml }}
{{- if not (lookup "v1" "Secret" $.Release.Namespace .) }}{{ $awaitsSecret = true }}{{ end }}
{{- end }}
{{- end }}

{{- if and $hasPreUpgrade (not $awaitsSecret) }}
---
# The new image checks the new flags, variables and certificates before any member changes.
{{ include "metastore.hook" (dict "root" . "name" "check" "events" "pre-upgrade" "weight" 1 "retries" 0) }}
          command:
            - metastore
            - config
            - check
            {{- include "metastore.memberFlags" . | nindent 12 }}
          {{- include "metastore.environment" (dict "root" . "pod" (printf "%s-0" $name)) | nindent 10 }}
            - { name: data, mountPath: /var/lib/metastore }
      {{- include "metastore.volumes" . | nindent 6 }}
        - { name: data, emptyDir: {} }
        {{- range .Values.volumes }}
        {{- /* A member on another node may hold the claim. */}}
        - {{ hasKey . "persistentVolumeClaim" | ternary (dict "name" .name "emptyDir" dict) . | toJson }}
        {{- end }}
{{- end }}

{{- if and $hasPreUpgrade (not $isUnreachable) }}
{{- $checksRestarts := and (not .Values.allowQuorumLoss) (ne (include "metastore.restartsPods" .) "") }}
---
{{ include "metastore.hook" (dict "root" . "name" "resize" "events" "pre-upgrade" "weight" 2 "retries" 1) }}
          env:
            - { name: METASTORECTL_BEFORE_RESTARTS, value: {{ quote $checksRestarts }} }
            {{- if and (include "metastore.isDown" .) (not (include "metastore.resizes" .)) }}
            # This upgrade may be what lets the pods start.
            - { name: METASTORECTL_RUNNING_AT, value: {{ include "metastore.domain" . }} }
            {{- end }}
          {{- include "metastore.memberApply" . }}
          {{- include "metastore.hookConnection" (dict "root" . "optional" false) }}
{{- end }}

{{- /* Every revision that Helm stores has this hook. A mere rendering with hooks.preUpgrade=false has none. */}}
{{- if or $hasPreUpgrade (lookup "v1" "Service" .Release.Namespace "") }}
---
# A rollback runs the hook that was rendered for its target, whose password and certificates may no longer work. DNS then tells whether a
# pod would go. The retries outlast the cache of DNS.
{{ include "metastore.hook" (dict "root" . "name" "rollback" "events" "pre-rollback" "weight" 2 "retries" 2) }}
          env:
            - { name: METASTORECTL_RUNNING_AT, value: {{ include "metastore.domain" . }} }
          {{- include "metastore.memberApply" . }}
          {{- include "metastore.hookConnection" (dict "root" . "optional" true) }}
{{- end }}

{{- if $hasPassword }}
---
# The members enable authentication, and this waits for it, or does it for an older image.
# Without `helm --wait`, it begins before the members are ready, so it is retried.
{{ include "metastore.hook" (dict "root" . "name" "auth" "events" "post-install,post-upgrade" "weight" 1 "retries" 10) }}
          command:
            - metastorectl
            - auth
            - enable
            - --root-password-file={{ include "metastore.rootPasswordFile" . }}
            {{- include "metastore.hookConnection" (dict "root" . "optional" false) }}
{{- end }}
