# This is the bash completion for loomctl, as `loomctl completion bash` prints it.
_loomctl()
{
    local line=${COMP_LINE:0:COMP_POINT} word words
    # The x keeps an empty last word. A backslash must go on quoting a blank.
    # shellcheck disable=SC2162
    IFS=$' \t' read -a words <<<"${line}x"
    words[-1]=${words[-1]%x}
    COMPREPLY=()
    while IFS=$'\t' read -r word _; do
        if [[ $word == :files ]]; then
            compopt -o default
        else
            COMPREPLY+=("$word")
        fi
    done < <(printf '%s\n' "${words[@]:1}" | "${1/#\~/$HOME}" __complete 2>/dev/null)
}
complete -F _loomctl loomctl
