{{- $name := include "metastore.name" . }}
{{- $isEnabled := dig "enabled" true (.Values.networkPolicy | default dict) }}

{{- /* With TLS, the peer port demands the certificate of a member. */}}
{{- if and $isEnabled (not (include "metastore.secrets" . | fromYaml).members) }}

{{- /* Policies add up, so a rule for everybody would undo the limits of another policy. */}}
{{- $labels := (include "metastore.memberPod" . | fromYaml).metadata.labels }}
{{- $hasOtherPolicy := false }}
{{- range (lookup "networking.k8s.io/v1" "NetworkPolicy" .Release.Namespace "").items }}
  {{- $selects := include "metastore.selects" (dict "selector" (.spec.podSelector | default dict) "labels" $labels) }}
  {{- if and $selects (has "Ingress" .spec.policyTypes) (ne .metadata.name (printf "%s-peer-port" $name)) }}
    {{- $hasOtherPolicy = true }}
  {{- end }}
{{- end -}}

# Whoever reaches a peer port without TLS can act as a member, and needs no password.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}-peer-port
  labels:
    {{- include "metastore.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: { app: {{ quote $name }} }
  policyTypes: [Ingress]
  ingress:
    - from:
        - podSelector:
            matchLabels: { app: {{ quote $name }} }
      ports:
        - { port: 2380 }
    {{- if not $hasOtherPolicy }}
    # All other ports stay open, for tenants and sidecars too. A network plugin without `endPort` opens the first of each range.
    - ports:
        - { port: 1, endPort: 2378 }
        - { port: 2379 }
        - { port: 2381, endPort: 65535 }
    {{- end }}
{{- end }}

{{- /* Not empty if the label `selector` selects a pod with these `labels`. */}}
{{- define "metastore.selects" }}
  {{- $selects := true }}
  {{- range $key, $value := .selector.matchLabels }}
    {{- if not (and (hasKey $.labels $key) (eq (get $.labels $key) $value)) }}{{ $selects = false }}{{ end }}
  {{- end }}
  {{- range .selector.matchExpressions }}
    {{- $isFound := and (hasKey $.labels .key) (or (not .values) (has (get $.labels .key) .values)) }}
    {{- if ne $isFound (has .operator (list "In" "Exists")) }}{{ $selects = false }}{{ end }}
  {{- end }}
  {{- if $selects }}true{{ end }}
{{- end }}
