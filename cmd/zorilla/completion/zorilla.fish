# Fish completion for zorilla. Enable it with: zorilla completion fish | source

function __zorilla_complete
    set -l words (commandline -opc)
    set -l typed (commandline -ct)
    for line in ($words[1] __complete $words[2..-1] "$typed" 2>/dev/null)
        if test "$line" = :files
            __fish_complete_path "$typed"
        else
            echo $line
        end
    end
end

complete -c zorilla -f -a '(__zorilla_complete)'
