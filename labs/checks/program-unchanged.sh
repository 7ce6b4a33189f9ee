# Says whether the image and the command of @service@, joined together, are still @program@.
# shellcheck shell=sh

# Spaces, line breaks and semicolons are ignored, so the same script may be typed on one line.
program=$(docker service inspect @service@ --format '{{with .Spec.TaskTemplate.ContainerSpec}}{{.Image}} {{range .Command}}{{.}}{{end}}{{range .Args}}{{.}}{{end}}{{end}}' 2>/dev/null |
  sed '1s/@sha256:[0-9a-f]*//' | tr -d ' ;\n')
case $program in
  '') echo 'there is no service @service@' ;;
  '@program@') echo unchanged ;;
  *) echo 'another image or command' ;;
esac
