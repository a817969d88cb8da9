# fish completion for warren, which proposes the words itself.

function __warren_complete
    set -l words (commandline -opc)
    set -l program (string replace -r '^~' $HOME -- $words[1])
    set -e words[1]
    set -l current (commandline -ct)
    # The value of `--option=value`.
    set -l option (string match -r -- '^--[^=]+=' $current)
    if set -q option[1]
        set -a words (string trim -r -c = -- $option)
        set current (string replace -- $option '' $current)
    end
    for line in ($program completions --after $words 2>/dev/null)
        switch $line
            case :files
                printf "$option%s\n" (__fish_complete_path $current)
            case :directories
                printf "$option%s\n" (__fish_complete_directories $current)
            case '--*'
                string match -q -- '-*' $current; and printf '%s\n' $line
            case '*'
                printf "$option%s\n" $line
        end
    end
end

complete -c warren -f -a '(__warren_complete)'
