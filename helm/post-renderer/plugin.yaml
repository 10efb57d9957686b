# Lets Helm 4 pass a chart's manifests through "ackproxy inject", which must be in PATH. docs/kubernetes.md has the commands.
apiVersion: v1
type: postrenderer/v1
name: ackproxy
version: 1.0.0
runtime: subprocess
runtimeConfig:
  platformCommand:
    - command: ackproxy
      args: [inject, --filename=-]
