#compdef loomctl
# This is the zsh completion for loomctl, as `loomctl completion zsh` prints it.
_loomctl()
{
    local -a offers
    offers=(${(f)"$(print -rl -- "${(@Q)words[2,CURRENT-1]}" "$PREFIX" |
        ${~words[1]} __complete 2>/dev/null)"})
    if [[ $offers[1] == :files ]]; then
        compset -P '--*='
        _files
    else
        offers=("${(@)offers/$'\t'/:}")
        _describe loomctl offers
    fi
}
if [[ $funcstack[1] == _loomctl ]]; then _loomctl "$@"; else compdef _loomctl loomctl; fi
