# `docker` answers itself what could come next: `docker __complete WORDS...`, one on a line, as its own completion does.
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
