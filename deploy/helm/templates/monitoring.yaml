{{- if .Values.monitoring.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  selector:
    matchLabels: {{ include "dataprism.labels" . }}
  jobLabel: app.kubernetes.io/instance
  podMetricsEndpoints:
    - port: https
      scheme: https
      path: /metrics
      authorization:
        credentials: {name: {{ .Release.Name }}-monitor, key: token}
      tlsConfig:
        serverName: {{ .Release.Name }}
        ca:
          secret: {name: {{ .Release.Name }}, key: ca.pem}
{{- if .Values.monitoring.rules }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ .Release.Name }}
  labels: {{ toJson .Values.monitoring.labels }}
spec:
  {{- $rules := .Files.Get "alerts.yml" | required "the chart lacks its link to docs/alerts.yml" }}
  {{- $rules | replace `job="dataprism"` (printf "job=%q" .Release.Name) | nindent 2 }}
{{- end }}
{{- end }}
