apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "dsdb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dsdb.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "dsdb.selector" . | nindent 6 }}
