# bash completion for warren, which proposes the words itself. It needs nothing but bash.
# shellcheck shell=bash disable=SC2207

_warren() {
    local current=${COMP_WORDS[COMP_CWORD]} program=${COMP_WORDS[0]} words=() before='' word
    # `--option=value` arrives as three words, and so does `host:port`.
    [ "$current" != = ] || current=''
    for word in "${COMP_WORDS[@]:1:COMP_CWORD-1}"; do
        if [[ ${#words[@]} -gt 0 && ($word = : || $before = :) ]]; then
            words[${#words[@]} - 1]+=$word
        elif [ "$word" != = ]; then
            words+=("$word")
        fi
        before=$word
    done
    COMPREPLY=()
    local IFS=$'\n'
    for word in $("${program/#\~/$HOME}" completions --after "${words[@]}" 2>/dev/null); do
        case $word in
            :files) compopt -o filenames; COMPREPLY+=($(compgen -f -- "$current")) ;;
            :directories) compopt -o filenames; COMPREPLY+=($(compgen -d -- "$current")) ;;
            "$current"*) COMPREPLY+=("${word%%$'\t'*}") ;;
        esac
    done
}

complete -F _warren warren
