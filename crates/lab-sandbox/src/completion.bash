# Completes `docker` like Docker does: `docker __complete WORDS...` prints the candidates, one per line.
_docker() {
  local word line
  COMPREPLY=()
  while IFS= read -r line; do
    case $line in :*) break ;; esac
    word=${line%%$'\t'*}
    [[ $word == "$2"* ]] && COMPREPLY+=("$word")
  done < <(docker __complete "${COMP_WORDS[@]:1:COMP_CWORD}" 2>/dev/null)
}
complete -o default -F _docker docker
