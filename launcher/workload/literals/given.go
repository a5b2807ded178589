package literals

import (
	"cmp"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
)

// givenValues returns the values that the commands give to the program's settings, which replace the defaults in its text.
// They come from arguments such as --dataset NAME and dataset=NAME, and from a Python file that follows the program's own.
func (s *search) givenValues() map[string][]value {
	given := make(map[string][]value)
	add := func(key, text, source string) {
		v := value{text: cmp.Or(text, computed), source: source}
		given[keyOfOption(key)] = union(given[keyOfOption(key)], []value{v})
	}

	for _, call := range s.Calls {
		if call.Plain {
			continue
		}

		hasScript := false
		for i, word := range call.Words {
			key, text, hasValue := strings.Cut(word, "=")
			hasNext := i+1 < len(call.Words) && !strings.HasPrefix(call.Words[i+1], "-")
			isPython := filepath.Ext(word) == ".py" && call.File(word) != ""
			switch {
			case hasValue:
				add(key, text, call.Script)
			case strings.HasPrefix(word, "--") && hasNext:
				add(word, call.Words[i+1], call.Script)
			case isPython && hasScript && s.MayRead(call.File(word)) && s.mayChooseInputs(call.File(word)):
				for _, setting := range parseSettings(command.ScriptText(call.File(word))) {
					add(setting.key, setting.text, call.File(word))
				}
			}
			hasScript = hasScript || isPython
		}
	}
	return given
}

// keyOfOption returns the name under which a program knows an option such as --data-dir or +paths.data_dir.
func keyOfOption(option string) string {
	option = option[strings.LastIndexByte(option, '.')+1:]
	return strings.ReplaceAll(strings.TrimLeft(option, "-+"), "-", "_")
}
