# Says whether `shop` uses the image that the `1` tag points to.
# shellcheck shell=sh

types=application/vnd.docker.distribution.manifest.v2+json,application/vnd.oci.image.manifest.v1+json,application/vnd.oci.image.index.v1+json
digest=$(curl -sI -H "Accept: $types" http://127.0.0.1:5000/v2/shop/manifests/1 | grep -i ^docker-content-digest | grep -o 'sha256:[0-9a-f]*')
if docker service inspect shop --format '{{.Spec.TaskTemplate.ContainerSpec.Image}}' | grep -qF "@${digest:-none}"; then echo same; else echo other; fi
