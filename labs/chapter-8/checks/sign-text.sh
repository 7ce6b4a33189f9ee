# Prints the config that `sign` has at /etc/hours.
# shellcheck shell=sh

# Reads the config of the running task, not its log: a text without a final line break doesn't reach the log.
docker service ps -q --filter desired-state=running sign 2>/dev/null |
  xargs -r docker inspect --format '{{if eq .Status.State "running"}}{{range .Spec.ContainerSpec.Configs}}{{println .File.Name .ConfigName}}{{end}}{{end}}' |
  sed -n 's,^/*etc/hours ,,p' | head -n 1 | xargs -r docker config inspect --format '{{json .Spec.Data}}' | tr -d '"' | base64 -d
