package packages

import (
	"path/filepath"
	"strings"
)

// script returns the path of the command's Python script if it lists its own packages (PEP 723), and ""
// otherwise.
func (o *Options) script() string {
	words := o.Command
	if o.uv.Is { // only a script that uv runs directly counts: "uv run python x.py" ignores the inline dependencies
		words = []string{o.uv.Program}
	}
	for _, word := range words {
		if !strings.HasSuffix(word, ".py") && !o.uv.Is {
			continue
		}
		if !filepath.IsAbs(word) {
			word = filepath.Join(o.Dir, word)
		}
		if text, err := readSmall(word); err == nil && inlineMetadata(text) != "" {
			return word
		}
		break
	}
	return ""
}

// inlineMetadata returns the inline metadata (PEP 723) of a script, or "" if the script lists no dependencies.
func inlineMetadata(script []byte) string {
	text := "\n" + strings.ReplaceAll(string(script), "\r\n", "\n") + "\n"
	_, rest, ok := strings.Cut(text, "\n# /// script\n")
	if !ok {
		return ""
	}
	list, _, ok := strings.Cut("\n"+rest, "\n# ///\n")
	if !ok || !strings.Contains(list, "dependencies") {
		return ""
	}
	return list
}
