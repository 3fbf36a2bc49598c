# The join list contains every pod, so pods with empty volumes cannot bootstrap a second cluster while any pod still
# has its volume. The list is not part of the pod template, so scaling does not restart the pods.
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "dsdb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dsdb.labels" . | nindent 4 }}
{{- $addresses := list }}
{{- range until (int .Values.replicas) }}
{{- $addresses = append $addresses (printf "%s-%d.%s:8091" (include "dsdb.name" $) . (include "dsdb.domain" $)) }}
{{- end }}
{{- /* With zero replicas, the key is omitted: a pod with an empty join list would bootstrap its own cluster. */}}
{{- with $addresses }}
data:
  join: {{ join "," . | quote }}
{{- end }}
