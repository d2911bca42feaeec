{{- define "dataprism.labels" -}}
{app.kubernetes.io/name: dataprism, app.kubernetes.io/instance: {{ quote .Release.Name }}}
{{- end }}
