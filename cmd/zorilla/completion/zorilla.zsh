#compdef zorilla
# Zsh completion for zorilla. Enable it with: source <(zorilla completion zsh)

_zorilla() {
	local line files
	local -a found
	while IFS= read -r line; do
		case $line in
		:files) files=yes ;;
		*) found+=("${${line%%$'\t'*}//:/\\:}:${line#*$'\t'}") ;;
		esac
	done < <("${words[1]}" __complete "${(@)words[2,CURRENT]}" 2>/dev/null)
	(( ${#found} )) && if [[ ${words[CURRENT-1]} == --set && ${words[CURRENT]} != *=* ]]; then
		_describe zorilla found -S ''
	else
		_describe zorilla found
	fi
	[[ -n $files ]] && _files
}

# As the file _zorilla in a directory of fpath, this script runs during the first completion.
if [[ ${funcstack[1]} == _zorilla ]]; then
	_zorilla "$@"
else
	compdef _zorilla zorilla
fi
