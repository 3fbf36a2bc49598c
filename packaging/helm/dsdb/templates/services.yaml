apiVersion: v1
kind: Service
metadata:
  name: {{ include "dsdb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dsdb.labels" . | nindent 4 }}
  {{- with .Values.service.annotations }}
  annotations:
    {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "dsdb.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 8086, targetPort: http}
    - {name: postgresql, port: 9071, targetPort: postgresql}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "dsdb.name" . }}-headless
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dsdb.labels" . | nindent 4 }}
    app.kubernetes.io/component: peers
spec:
  clusterIP: None
  # Pods must resolve each other's names before any of them can become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "dsdb.selector" . | nindent 4 }}
  ports:
    - {name: http, port: 8086, targetPort: http}
    - {name: cluster, port: 8088, targetPort: cluster}
    - {name: meta, port: 8091, targetPort: meta}
