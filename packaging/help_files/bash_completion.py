"""Renders the completion script for bash. The script does not require the bash-completion package."""

from __future__ import annotations

from collections.abc import Sequence

from case_statement import case_branches
from commands import Command

_SCRIPT = r"""
# Describes the command $1 in the caller's variables. <path> stands for file names.
_dsdb_describe() {
    case $1 in
@CASES@
    esac
}

_dsdb() {
    local command=dsdb line=${COMP_LINE:0:COMP_POINT} flag='' word name candidates operands switches
    local -a words=()
    local -A values
    [[ $1 != *dsdbd ]] || command=dsdbd
    _dsdb_describe "$command"

    # Bash splits words at = and :, as in -host=db1:8088. Join the parts again.
    for word in "${COMP_WORDS[@]:0:COMP_CWORD+1}"; do
        if [[ ${#words[@]} -eq 0 || $line == [[:space:]]* ]]; then words+=("$word"); else words[-1]+=$word; fi
        line=${line#*"$word"}
    done

    for word in "${words[@]:1:${#words[@]}-2}"; do
        name=${word/#--/-}
        if [[ $flag ]]; then
            flag=''
        elif [[ $word == -* ]]; then
            [[ ! ${values[$name]+set} ]] || flag=$name
        elif [[ " $operands " == *" $word "* ]]; then
            command+=" $word"
            _dsdb_describe "$command"
        fi
    done

    word=${words[-1]}
    name=${word/#--/-}
    [[ $flag || $word != -*=* ]] || flag=${name%%=*}
    if [[ $flag ]]; then
        candidates=${values[$flag]-}
    elif [[ $word == -* ]]; then
        candidates=" $switches ${!values[*]}"
        [[ $word != --* ]] || candidates=${candidates// -/ --}
    else
        candidates=$operands
    fi

    if [[ $candidates == *'<path>'* ]]; then
        # Readline completes and quotes file names if there is no other match.
        compopt -o default
        [[ $2 ]] || candidates=''
    fi
    mapfile -t COMPREPLY < <(compgen -W "${candidates/<path>/}" -- "$2")
}

complete -F _dsdb dsdb dsdbd
"""


def bash_script(programs: Sequence[Command]) -> str:
    """Return the script that completes the given programs."""
    return _SCRIPT.replace("@CASES@", case_branches(programs, _assignments))


def _assignments(command: Command) -> str:
    operands = "<path>" if command.takes_paths else " ".join(one.name for one in command.subcommands)
    switches = " ".join(f"-{flag.name}" for flag in command.flags if not flag.takes_value)
    values = " ".join(
        f"[-{flag.name}]='{' '.join((*flag.choices, '<path>') if flag.takes_path else flag.choices)}'"
        for flag in command.flags
        if flag.takes_value
    )
    lines = (f"operands='{operands}'", f"switches='{switches}'", f"values=({values})", ";;")
    return "\n".join(f"        {line}" for line in lines)
