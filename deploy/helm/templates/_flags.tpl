{{- /* Command lines, as items of YAML lists. */ -}}

{{- /* The flags of a member, whose name is in the variable POD. */ -}}
{{- define "metastore.memberFlags" -}}
{{- $secrets := include "metastore.secrets" . | fromYaml }}
{{- include "metastore.identityFlags" . }}
- --initial-cluster-state=auto
- --listen-client-urls={{ include "metastore.clientScheme" . }}://0.0.0.0:2379
- --advertise-client-urls={{ include "metastore.clientScheme" . }}://$(POD).{{ include "metastore.domain" . }}:2379
- --listen-peer-urls={{ include "metastore.peerScheme" . }}://0.0.0.0:2380
- --listen-metrics-urls=http://0.0.0.0:2381
{{- if $secrets.clients }}
- --cert-file=/etc/metastore/clients/tls.crt
- --key-file=/etc/metastore/clients/tls.key
- --trusted-ca-file=/etc/metastore/clients/ca.crt
- --client-cert-auth
{{- end }}
{{- if $secrets.members }}
- --peer-cert-file=/etc/metastore/members/tls.crt
- --peer-key-file=/etc/metastore/members/tls.key
- --peer-trusted-ca-file=/etc/metastore/members/ca.crt
- --peer-client-cert-auth
{{- end }}
{{- $flags := .Values.flags | default dict }}
{{- /* `auto` forms a new cluster and joins one. With the other states, an added pod could not take its place. */}}
{{- if has (get $flags "initial-cluster-state" | toString) (list "new" "existing") }}{{ $flags = omit $flags "initial-cluster-state" }}{{ end }}
{{- /* A list without `*` is a limit that the values have chosen, and a flag would conflict with its variable. */}}
{{- $hosts := get $flags "host-whitelist" | default "*" | include "metastore.text" | nospace | splitList "," }}
{{- $hasVariable := regexMatch `"name":"(ETCD|METASTORE)_HOST_WHITELIST"` (toJson .Values.env) }}
{{- if and (has "*" $hosts) (not $hasVariable) }}
{{- $flags = set (deepCopy $flags) "host-whitelist" (concat $hosts (include "metastore.serviceHosts" . | fromJsonArray)) }}
{{- end }}
{{- include "metastore.flagsOf" $flags }}
{{- end }}

{{- /* The names of both Services and of the pod, in each form that DNS resolves. REST and the console need them without TLS. */ -}}
{{- define "metastore.serviceHosts" -}}
{{- $name := include "metastore.name" . }}
{{- $namespace := .Release.Namespace }}
{{- $hosts := list }}
{{- range list $name (printf "%s-members" $name) (printf "$(POD).%s-members" $name) }}
{{- $service := printf "%s.%s.svc" . $namespace }}
{{- $hosts = concat $hosts (list . (printf "%s.%s" . $namespace) $service (printf "%s.%s" $service ($.Values.clusterDomain | default "cluster.local"))) }}
{{- end }}
{{- toJson $hosts }}
{{- end }}

{{- /* A restore skips revisions by default, so that clients which have seen later ones list their keys again. */ -}}
{{- define "metastore.restoreFlags" -}}
{{- $flags := dict "bump-revision" 1000000000 "mark-compacted" true }}
{{- range $flag, $value := .Values.flags }}
{{- if regexMatch "^(engine|data-dir|wal-dir|max-memory-bytes|initial-cluster-token|encryption-key-(file|command))$" $flag }}
{{- $_ := set $flags $flag $value }}
{{- end }}
{{- end }}
{{- $branch := dig "branch" "" .Values.restore }}
{{- if toString $branch }}{{ $_ := set $flags "branch" $branch }}{{ end }}
{{- range $flag, $value := .Values.restore.flags }}{{ $_ := set $flags $flag $value }}{{ end }}
{{- include "metastore.identityFlags" . }}
- --skip-existing
{{- include "metastore.flagsOf" $flags }}
{{- end }}

{{- define "metastore.identityFlags" -}}
- --name=$(POD)
- --data-dir=/var/lib/metastore/data
- --initial-advertise-peer-urls={{ include "metastore.peerScheme" . }}://$(POD).{{ include "metastore.domain" . }}:2380
- --initial-cluster={{ include "metastore.members" . }}
- --initial-cluster-token={{ include "metastore.name" . }}.{{ .Release.Namespace }}
{{- end }}

{{- /* The flags of a map. A null leaves its flag out. */ -}}
{{- define "metastore.flagsOf" -}}
{{- range $flag, $value := . }}
{{- if not (kindIs "invalid" $value) }}
- {{ printf "--%s=%s" $flag (include "metastore.text" $value) | quote }}
{{- end }}
{{- end }}
{{- end }}

{{- /* Helm prints a large number of a values file as 8.589934592e+09, unless it is JSON. A list is joined with commas. */ -}}
{{- define "metastore.text" -}}
{{ if kindIs "slice" . }}{{ join "," . }}{{ else }}{{ kindIs "string" . | ternary . (toJson .) }}{{ end }}
{{- end }}
