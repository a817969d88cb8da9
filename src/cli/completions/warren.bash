# bash completion for warren. Made by cross/manual from warren's own table of options.
# shellcheck shell=bash disable=SC2207

_warren() {
    local current=${COMP_WORDS[COMP_CWORD]} before=${COMP_WORDS[COMP_CWORD - 1]} path='' skip='' word i
    # `--option=value` arrives as three words.
    if [ "$current" = = ]; then
        current=''
    elif [ "$before" = = ] && [ "$COMP_CWORD" -gt 2 ]; then
        before=${COMP_WORDS[COMP_CWORD - 2]}
    fi
    # The command is what is neither an option nor its value.
    for ((i = 1; i < COMP_CWORD; i++)); do
        word=${COMP_WORDS[i]}
        [ "$word" != = ] || continue
        if [ -n "$skip" ]; then
            skip=''
            continue
        fi
        case $word in
        --accept | --accept-files | --allow | --allow-files | --allow-forward | --allow-origin | --author-rate | --bootstrap | --cancel | --circuit-mib | --circuit-minutes | --config | --control | --count | --cursor | --deny | --dht | --external | --file | --fleet | --from | --history | --identity | --identity-out | --jobs | --keep | --keep-bytes | --key-type | --lan | --listen | --log-format | --mailbox | --mailbox-for | --max-circuits | --max-circuits-per-peer | --max-reservations | --metrics | --mqtt | --mqtt-room | --mqtt-users | --network-mib | --nick | --operator | --peer | --port | --publish | --relay | --room | --room-file | --secret-key-seed | --since | --state-dir | --stun-server | --timeout | --udp-port | --wait | --web) skip=yes; continue ;;
        -*) continue ;;
    esac
    case "${path:+$path }$word" in 'run' | 'relay' | 'id' | 'nat' | 'ctl' | 'ctl overview' | 'ctl status' | 'ctl peers' | 'ctl rooms' | 'ctl history' | 'ctl send' | 'ctl listen' | 'ctl msg' | 'ctl inbox' | 'ctl send-file' | 'ctl files' | 'ctl join' | 'ctl leave' | 'ctl remove' | 'ctl connect' | 'ctl disconnect' | 'ctl mute' | 'ctl nick' | 'ctl nat' | 'ctl reload' | 'ctl quit' | 'invite' | 'page' | 'pub' | 'sub' | 'ssh' | 'forward' | 'serve' | 'ask' | 'completions') path="${path:+$path }$word" ;; esac
    done

    case $path:$before in
        'run:--state-dir') compopt -o filenames; COMPREPLY=($(compgen -d -- "$current")); return ;;
        'run:--config') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'run:--room-file') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'run:--history') compopt -o filenames; COMPREPLY=($(compgen -d -- "$current")); return ;;
        'run:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'run:--mqtt-users') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'run:--dht') COMPREPLY=($(compgen -W 'private public off' -- "$current")); return ;;
        'run:--identity') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'run:--identity-out') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'run:--log-format') COMPREPLY=($(compgen -W 'full timed plain journal' -- "$current")); return ;;
        'relay:--state-dir') compopt -o filenames; COMPREPLY=($(compgen -d -- "$current")); return ;;
        'relay:--config') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'relay:--room-file') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'relay:--history') compopt -o filenames; COMPREPLY=($(compgen -d -- "$current")); return ;;
        'relay:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'relay:--dht') COMPREPLY=($(compgen -W 'private off' -- "$current")); return ;;
        'relay:--identity') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'relay:--identity-out') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'relay:--log-format') COMPREPLY=($(compgen -W 'full timed plain journal' -- "$current")); return ;;
        'id:--identity') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'id:--key-type') COMPREPLY=($(compgen -W 'secp256k1 ed25519' -- "$current")); return ;;
        'id:--identity-out') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'id:--state-dir') compopt -o filenames; COMPREPLY=($(compgen -d -- "$current")); return ;;
        'ctl:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'invite:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'page:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'pub:--file') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'pub:--identity') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'pub:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'sub:--cursor') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'sub:--identity') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'sub:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'ssh:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'forward:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'serve:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'ask:--control') compopt -o filenames; COMPREPLY=($(compgen -f -- "$current")); return ;;
        'run:--room' | 'run:--nick' | 'run:--bootstrap' | 'run:--web' | 'run:--keep' | 'run:--keep-bytes' | 'run:--mailbox' | 'run:--mailbox-for' | 'run:--allow' | 'run:--deny' | 'run:--author-rate' | 'run:--allow-files' | 'run:--accept-files' | 'run:--allow-forward' | 'run:--operator' | 'run:--allow-origin' | 'run:--publish' | 'run:--metrics' | 'run:--fleet' | 'run:--mqtt' | 'run:--mqtt-room' | 'run:--relay' | 'run:--stun-server' | 'run:--external' | 'run:--lan' | 'run:--listen' | 'run:--udp-port' | 'run:--secret-key-seed' | 'relay:--port' | 'relay:--room' | 'relay:--nick' | 'relay:--bootstrap' | 'relay:--web' | 'relay:--max-reservations' | 'relay:--max-circuits' | 'relay:--max-circuits-per-peer' | 'relay:--circuit-minutes' | 'relay:--circuit-mib' | 'relay:--network-mib' | 'relay:--keep' | 'relay:--keep-bytes' | 'relay:--mailbox-for' | 'relay:--allow' | 'relay:--deny' | 'relay:--author-rate' | 'relay:--allow-forward' | 'relay:--operator' | 'relay:--allow-origin' | 'relay:--metrics' | 'relay:--fleet' | 'relay:--external' | 'relay:--lan' | 'relay:--listen' | 'relay:--secret-key-seed' | 'id:--secret-key-seed' | 'nat:--stun-server' | 'nat:--relay' | 'nat:--udp-port' | 'ctl:--peer' | 'ctl:--timeout' | 'ctl history:--count' | 'ctl send:--room' | 'ctl listen:--room' | 'ctl msg:--wait' | 'ctl files:--accept' | 'ctl files:--cancel' | 'ctl remove:--room' | 'pub:--room' | 'pub:--wait' | 'pub:--bootstrap' | 'sub:--room' | 'sub:--count' | 'sub:--timeout' | 'sub:--since' | 'sub:--bootstrap' | 'ssh:--bootstrap' | 'forward:--bootstrap' | 'serve:--from' | 'serve:--jobs' | 'serve:--timeout' | 'ask:--timeout' | 'ask:--bootstrap') return ;;
    esac
    case $path in
        '') COMPREPLY=($(compgen -W 'run relay id nat ctl invite page pub sub ssh forward serve ask completions --help --version' -- "$current")) ;;
        'run') COMPREPLY=($(compgen -W '--help --room --nick --bootstrap --web --no-stdin --state-dir --config --check --room-file --keep --keep-bytes --history --mailbox --mailbox-for --no-typing --plain --allow --deny --author-rate --allow-files --accept-files --allow-forward --operator --allow-origin --json --live --publish --control --metrics --fleet --mqtt --mqtt-room --mqtt-users --mqtt-public --relay --stun-server --external --lan --dht --no-mdns --no-discovery --no-portmap --listen --udp-port --tcp-only --disable-udp --quic-only --no-ipv6 --identity --identity-out --secret-key-seed --log-format --verbose' -- "$current")) ;;
        'relay') COMPREPLY=($(compgen -W '--help --port --room --nick --bootstrap --web --no-stdin --state-dir --config --check --max-reservations --max-circuits --max-circuits-per-peer --circuit-minutes --circuit-mib --network-mib --room-file --keep --keep-bytes --history --mailbox-for --allow --deny --author-rate --allow-forward --operator --allow-origin --json --live --control --metrics --fleet --external --lan --dht --no-mdns --no-discovery --no-portmap --listen --no-ipv6 --ipv6 --identity --identity-out --secret-key-seed --log-format --verbose' -- "$current")) ;;
        'id') COMPREPLY=($(compgen -W '--help --identity --key-type --identity-out --secret-key-seed --state-dir --json --short' -- "$current")) ;;
        'nat') COMPREPLY=($(compgen -W '--help --stun-server --relay --udp-port --no-portmap --json' -- "$current")) ;;
        'ctl') COMPREPLY=($(compgen -W 'overview status peers rooms history send listen msg inbox send-file files join leave remove connect disconnect mute nick nat reload quit --help --control --json --peer --all --timeout' -- "$current")) ;;
        'ctl overview') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl status') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl peers') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl rooms') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl history') COMPREPLY=($(compgen -W '--help --count' -- "$current")) ;;
        'ctl send') COMPREPLY=($(compgen -W '--help --room' -- "$current")) ;;
        'ctl listen') COMPREPLY=($(compgen -W '--help --room --names --own' -- "$current")) ;;
        'ctl msg') COMPREPLY=($(compgen -W '--help --wait' -- "$current")) ;;
        'ctl inbox') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl send-file') COMPREPLY=($(compgen -W '--help --copy --no-wait' -- "$current")) ;;
        'ctl files') COMPREPLY=($(compgen -W '--help --accept --cancel' -- "$current")) ;;
        'ctl join') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl leave') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl remove') COMPREPLY=($(compgen -W '--help --room' -- "$current")) ;;
        'ctl connect') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl disconnect') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl mute') COMPREPLY=($(compgen -W '--help --undo' -- "$current")) ;;
        'ctl nick') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl nat') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl reload') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'ctl quit') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
        'invite') COMPREPLY=($(compgen -W '--help --private --owner --keeper --revoke --control' -- "$current")) ;;
        'page') COMPREPLY=($(compgen -W '--help --private --control' -- "$current")) ;;
        'pub') COMPREPLY=($(compgen -W '--help --room --retain --file --wait --keep-going --json --bootstrap --identity --control' -- "$current")) ;;
        'sub') COMPREPLY=($(compgen -W '--help --room --count --timeout --since --last --cursor --names --raw --json --bootstrap --identity --control' -- "$current")) ;;
        'ssh') COMPREPLY=($(compgen -W '--help --bootstrap --control' -- "$current")) ;;
        'forward') COMPREPLY=($(compgen -W '--help --stdio --bootstrap --control' -- "$current")) ;;
        'serve') COMPREPLY=($(compgen -W '--help --from --jobs --timeout --control' -- "$current")) ;;
        'ask') COMPREPLY=($(compgen -W '--help --timeout --bootstrap --control' -- "$current")) ;;
        'completions') COMPREPLY=($(compgen -W '--help' -- "$current")) ;;
    esac
}

complete -F _warren warren
