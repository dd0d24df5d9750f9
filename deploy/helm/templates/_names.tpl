{{- /*
Names and addresses. Two rules hold for all templates:

- A definition begins with `metastore.`, because a parent chart shares the namespace of definitions.
- A value that an earlier chart lacks may be missing, because `helm upgrade --reuse-values` ignores the new values.yaml. So write
  `(.Values.restore).from`, and give the default here too.
*/ -}}

{{- define "metastore.name" -}}
{{ .Values.fullnameOverride | default (printf "%s-metastore" .Release.Name) }}
{{- end }}

{{- /* The host of a member is POD.DOMAIN. */ -}}
{{- define "metastore.domain" -}}
{{ include "metastore.name" . }}-members.{{ .Release.Namespace }}.svc
{{- end }}

{{- /* Selectors use the label `app` instead, which only members have. */ -}}
{{- define "metastore.labels" -}}
app.kubernetes.io/name: {{ .Chart.Name | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- /* The secrets that cert-manager writes, by their key in `certificates`. */ -}}
{{- define "metastore.issuedSecrets" -}}
{{- if (.Values.certManager).enabled }}
{{- $name := include "metastore.name" . }}
{{- if not (.Values.certificates).members }}
members: {{ $name }}-members-tls
{{- end }}
{{- if not (.Values.certificates).clients }}
clients: {{ $name }}-clients-tls
{{- if not (.Values.certificates).admin }}
admin: {{ $name }}-admin-tls
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{- /* All secrets with certificates, by their key in `certificates`. */ -}}
{{- define "metastore.secrets" -}}
{{- $secrets := include "metastore.issuedSecrets" . | fromYaml }}
{{- range $for, $secret := .Values.certificates }}
{{- if $secret }}{{ $_ := set $secrets $for $secret }}{{ end }}
{{- end }}
{{- if $secrets.clients }}{{ $_ := set $secrets "admin" ($secrets.admin | default $secrets.clients) }}{{ end }}
{{- toYaml $secrets }}
{{- end }}

{{- define "metastore.clientScheme" -}}
http{{ if (include "metastore.secrets" . | fromYaml).clients }}s{{ end }}
{{- end }}

{{- define "metastore.peerScheme" -}}
http{{ if (include "metastore.secrets" . | fromYaml).members }}s{{ end }}
{{- end }}

{{- /* NAME=PEER_URL of all members, with commas. */ -}}
{{- define "metastore.members" -}}
{{- range $number := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "metastore.name" $) $number }}
{{- if $number }},{{ end }}{{ $pod }}={{ include "metastore.peerScheme" $ }}://{{ $pod }}.{{ include "metastore.domain" $ }}:2380
{{- end }}
{{- end }}

{{- /* The client URLs of all members, with commas. Unlike the Service, they also reach members that are not ready. */ -}}
{{- define "metastore.endpoints" -}}
{{- range $number := until (int .Values.replicas) }}
{{- $pod := printf "%s-%d" (include "metastore.name" $) $number }}
{{- if $number }},{{ end }}{{ include "metastore.clientScheme" $ }}://{{ $pod }}.{{ include "metastore.domain" $ }}:2379
{{- end }}
{{- end }}
