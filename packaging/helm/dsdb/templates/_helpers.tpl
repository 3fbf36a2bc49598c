{{/* Kubernetes appends 11 characters to a StatefulSet's name in a label, which is limited to 63 characters. */}}
{{- define "dsdb.name" -}}
{{- $name := ternary .Release.Name (printf "%s-dsdb" .Release.Name) (contains "dsdb" .Release.Name) -}}
{{- $name | trunc 52 | trimSuffix "-" -}}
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
