{{/* Kubernetes appends 11 characters to a StatefulSet's name in a label, which is limited to 63 characters. */}}
{{- define "dsdb.name" -}}
{{- $chart := .Values.nameOverride | default "dsdb" -}}
{{- $name := ternary .Release.Name (printf "%s-%s" .Release.Name $chart) (contains $chart .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 52 | trimSuffix "-" -}}
{{- end -}}

{{/* Without toJson, a numeric tag such as 20260101 would be rendered with an exponent. */}}
{{- define "dsdb.image" -}}
{{- $image := .Values.image -}}
{{- $repository := required "image.repository is required: build the Dockerfile and push the image to your registry" $image.repository -}}
{{- if $image.digest -}}
{{ $repository }}@{{ $image.digest }}
{{- else if has (kindOf $image.tag) (list "string" "invalid") -}}
{{ $repository }}:{{ $image.tag | default .Chart.AppVersion }}
{{- else -}}
{{ $repository }}:{{ toJson $image.tag }}
{{- end -}}
{{- end -}}

{{/* The disruption budget depends on restored=true, so it is also added to a path that lacks it. */}}
{{- define "dsdb.readinessPath" -}}
{{- $path := .Values.readinessPath -}}
{{ $path }}{{ if not (contains "restored=" $path) }}{{ ternary "&" "?" (contains "?" $path) }}restored=true{{ end }}
{{- end -}}

{{- define "dsdb.domain" -}}
{{ include "dsdb.name" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "dsdb.secretName" -}}
{{ .Values.existingSecret | default (include "dsdb.name" .) }}
{{- end -}}

{{- define "dsdb.scheme" -}}
{{- $enabled := (.Values.env).DSDB_HTTP_HTTPS_ENABLED | toString | trim | lower -}}
{{ ternary "https" "http" (has $enabled (list "true" "t" "1" "yes" "y" "on")) }}
{{- end -}}

{{- define "dsdb.selector" -}}
app.kubernetes.io/name: dsdb
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "dsdb.labels" -}}
{{ include "dsdb.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/managed-by: {{ .Release.Service }}
{{- end -}}
