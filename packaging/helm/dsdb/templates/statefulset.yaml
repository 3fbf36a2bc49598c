{{- $scheme := include "dsdb.scheme" . | upper }}
{{- $backup := .Values.backup }}
{{- if and (hasPrefix "/" $backup.destination) (not $backup.existingClaim) }}
{{- fail "backup.destination is a directory, so backup.existingClaim must be set to a ReadWriteMany claim" }}
{{- end }}
{{- $env := dict
  "DSDB_HOSTNAME" (printf "$(POD_NAME).%s" (include "dsdb.domain" .))
  "DSDB_CLUSTER_SECRET_FILE" "/etc/dsdb-secret/cluster-secret"
  "DSDB_CLUSTER_REPLACE_LOST_NODE" .Values.replaceLostNode
  "DSDB_HTTP_AUTH_ENABLED" true
  "DSDB_ADMIN_USER" .Values.adminUser
  "DSDB_ADMIN_PASSWORD_FILE" "/etc/dsdb-secret/admin-password"
  "DSDB_USERNAME" .Values.adminUser
  "DSDB_PASSWORD_FILE" "/etc/dsdb-secret/admin-password" }}
{{- with .Values.database }}
{{- $env = set $env "DSDB_DB" . }}
{{- end }}
{{- if $backup.destination }}
{{- $env = set $env "DSDB_BACKUP_DESTINATION" $backup.destination }}
{{- $env = set $env "DSDB_BACKUP_INTERVAL" $backup.interval }}
{{- $env = set $env "DSDB_BACKUP_KEEP" $backup.keep }}
{{- end }}
{{- if ne (toString (default 1 .Values.processes)) "1" }}
{{- $env = set $env "DSDB_PROCESSES" .Values.processes }}
{{- end }}
{{- range $name, $value := .Values.env }}
{{- if hasPrefix "INFLUXDB_" $name }}
{{- fail (printf "env.%s could be overridden by the chart's variables; use the prefix DSDB_" $name) }}
{{- end }}
{{- $env = set $env $name $value }}
{{- end }}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ include "dsdb.name" . }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "dsdb.labels" . | nindent 4 }}
spec:
  serviceName: {{ include "dsdb.name" . }}-headless
  replicas: {{ .Values.replicas }}
  # A single pod cannot become ready: the bootstrap needs all pods, and a restart needs a majority.
  podManagementPolicy: Parallel
  minReadySeconds: {{ .Values.minReadySeconds }}
  selector:
    matchLabels:
      {{- include "dsdb.selector" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "dsdb.selector" . | nindent 8 }}
        {{- with .Values.podLabels }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      {{- with .Values.podAnnotations }}
      annotations:
        {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      automountServiceAccountToken: false
      enableServiceLinks: false
      # The daemon needs up to 25 seconds to shut down.
      terminationGracePeriodSeconds: {{ add .Values.preStopSeconds 30 }}
      securityContext:
        {{- toYaml .Values.podSecurityContext | nindent 8 }}
      {{- range $key := list "imagePullSecrets" "serviceAccountName" "priorityClassName" "nodeSelector" "tolerations" "affinity" }}
      {{- with get $.Values $key }}
      {{ $key }}: {{ toJson . }}
      {{- end }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $policy := dict "topology.kubernetes.io/zone" .Values.spread.zones "kubernetes.io/hostname" .Values.spread.hosts }}
        {{- if $policy }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ $policy }}
          labelSelector:
            matchLabels:
              {{- include "dsdb.selector" $ | nindent 14 }}
        {{- end }}
        {{- end }}
      containers:
        - name: dsdb
          image: {{ include "dsdb.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args: {{ if .Values.maintenance }}[sleep, infinity]{{ else }}[dsdbd]{{ end }}
          env:
            - name: POD_NAME
              valueFrom:
                fieldRef: {fieldPath: metadata.name}
            - name: DSDB_JOIN
              valueFrom:
                configMapKeyRef: {name: {{ include "dsdb.name" . }}, key: join}
            {{- if and .Values.zoneField (not (hasKey $env "DSDB_CLUSTER_ZONE")) }}
            - name: DSDB_CLUSTER_ZONE
              valueFrom:
                fieldRef: {fieldPath: {{ .Values.zoneField | quote }}}
            {{- end }}
            {{- range $name, $value := $env }}
            - name: {{ $name }}
              {{- if kindIs "map" $value }}
              {{- toYaml $value | nindent 14 }}
              {{- else }}
              {{- /* Without toJson, large numbers would be rendered with an exponent. */}}
              value: {{ ternary $value (toJson $value) (kindIs "string" $value) | quote }}
              {{- end }}
            {{- end }}
          {{- with $backup.credentialsSecret }}
          envFrom:
            - secretRef: {name: {{ . | quote }}}
          {{- end }}
          ports:
            - {name: http, containerPort: 8086}
            - {name: cluster, containerPort: 8088}
            - {name: meta, containerPort: 8091}
            - {name: postgresql, containerPort: 9071}
          {{- if not .Values.maintenance }}
          # /ping does not depend on other pods, so a lost majority does not cause restarts.
          startupProbe:
            httpGet: {path: /ping, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 900
          livenessProbe:
            httpGet: {path: /ping, port: http, scheme: {{ $scheme }}}
            periodSeconds: 10
            timeoutSeconds: 10
            failureThreshold: 6
          {{- end }}
          readinessProbe:
            httpGet: {path: {{ include "dsdb.readinessPath" . | quote }}, port: http, scheme: {{ $scheme }}}
            periodSeconds: 2
            timeoutSeconds: 5
            failureThreshold: 3
          lifecycle:
            preStop:
              exec:
                command: [sleep, {{ .Values.preStopSeconds | quote }}]
          terminationMessagePolicy: FallbackToLogsOnError
          resources:
            {{- toYaml .Values.resources | nindent 12 }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/dsdb}
            - {name: secret, mountPath: /etc/dsdb-secret, readOnly: true}
            {{- if $backup.existingClaim }}
            - {name: backup, mountPath: /backup}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
      volumes:
        - name: secret
          secret: {secretName: {{ include "dsdb.secretName" . | quote }}}
        {{- with $backup.existingClaim }}
        - name: backup
          persistentVolumeClaim: {claimName: {{ . | quote }}}
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ . | quote }}
        {{- end }}
        resources:
          requests:
            storage: {{ .Values.persistence.size }}
