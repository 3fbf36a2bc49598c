{{- if not .Values.existingSecret }}
{{- $name := include "dsdb.name" . }}
{{- $current := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
{{- if and (not $current) (lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name)) }}
{{- fail (printf "the volume data-%s-0 exists, but the Secret %s does not, and new credentials would not match the volume; restore the Secret or set existingSecret" $name $name) }}
{{- end }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ include "dsdb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dsdb.labels" . | nindent 4 }}
  annotations:
    # The volumes outlive the release, so their credentials must also be kept.
    helm.sh/resource-policy: keep
data:
  {{- range list "cluster-secret" "admin-password" }}
  {{ . }}: {{ get $current . | default (randAlphaNum 40 | b64enc) | quote }}
  {{- end }}
{{- end }}
