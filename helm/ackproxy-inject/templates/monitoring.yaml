{{- with .Values.monitoring }}
{{- if .enabled }}
{{- $labels := merge (deepCopy (.labels | default dict)) (include "inject.labels" $ | fromYaml) }}
{{- $metadata := dict "name" "ackproxy-sidecars" "namespace" $.Release.Namespace "labels" $labels }}
# Scrapes every sidecar, and the page. They are found by the name of their port, since pods in a labelled namespace have no label.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  namespaceSelector: {any: true}
  selector: {}
  podMetricsEndpoints:
    - port: ackproxy-admin
      {{- with .interval }}
      interval: {{ . }}
      {{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- toYaml $metadata | nindent 2 }}
spec:
  {{- $.Files.Get "files/rules.yaml" | fromYaml | toYaml | nindent 2 }}
{{- end }}
{{- end }}
