package literals

import (
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
)

// A setting is one value in a configuration file.
type setting struct {
	section string // the key or the heading above key; may be empty
	key     string
	text    string
}

// maxSettings is the size in bytes above which a file holds data, and not settings.
const maxSettings = 64 << 10

func isSettingsName(file string) bool {
	switch strings.ToLower(filepath.Ext(file)) {
	case ".yaml", ".yml", ".json", ".toml", ".ini", ".cfg", ".conf", ".config", ".properties", ".nml":
		return true
	}
	return false
}

// settingsOf returns the values in the text of a file.
func settingsOf(file, text string) []setting {
	var tree any
	if filepath.Ext(file) == ".json" && json.Unmarshal([]byte(text), &tree) == nil {
		return appendJSON(nil, setting{}, tree)
	}
	return parseSettings(text)
}

// appendJSON appends the values in a part of a JSON text. At has the section and the key of that part.
func appendJSON(settings []setting, at setting, part any) []setting {
	switch p := part.(type) {
	case map[string]any:
		for _, key := range slices.Sorted(maps.Keys(p)) {
			settings = appendJSON(settings, setting{section: at.key, key: key}, p[key])
		}
	case []any:
		for _, item := range p {
			settings = appendJSON(settings, at, item)
		}
	case nil:
		settings = append(settings, at)
	default:
		at.text = fmt.Sprint(p)
		settings = append(settings, at)
	}
	return settings
}

// parseSettings returns the values in a text of YAML, TOML or a similar format.
func parseSettings(text string) (settings []setting) {
	var section, key string
	sectionIndent := 0
	for line := range strings.Lines(text) {
		trimmed := strings.TrimSpace(line)
		isHeading := strings.HasPrefix(trimmed, "[") && strings.HasSuffix(trimmed, "]") && !strings.ContainsAny(trimmed, `",`)
		switch {
		case trimmed == "", strings.ContainsAny(trimmed[:1], "#;!"):
			continue
		case isHeading:
			section = strings.Trim(trimmed, "[]")
			sectionIndent = -1
			continue
		}

		indent := len(line) - len(strings.TrimLeft(line, " \t-"))
		if indent <= sectionIndent {
			section = ""
		}

		hasValue := false
		words := settingWords(strings.TrimPrefix(trimmed, "- "))
		for _, w := range words {
			if w.isKey {
				key = w.text
				continue
			}
			hasValue = true
			settings = append(settings, setting{section: section, key: key, text: w.text})
		}

		if len(words) > 0 && !hasValue {
			section = key
			sectionIndent = indent
		}
	}
	return settings
}

// A settingWord is a key or a value.
type settingWord struct {
	text  string
	isKey bool
}

// settingWords splits a line of a configuration file, up to its comment.
func settingWords(line string) (words []settingWord) {
	for {
		line = strings.TrimLeft(line, " \t,[]{}")
		if line == "" || line[0] == '#' {
			return words
		}

		var w settingWord
		if n := stringLength(line); n > 0 && strings.ContainsAny(line[:1], `"'`) {
			w.text = line[1 : n-1]
			line = line[n:]
		} else {
			n = plainLength(line)
			w.text = strings.TrimSpace(line[:n])
			line = line[n:]
		}

		line = strings.TrimLeft(line, " \t")
		w.isKey = strings.HasPrefix(line, ":") || strings.HasPrefix(line, "=")
		if w.isKey {
			line = line[1:]
		}
		words = append(words, w)
	}
}

// plainLength returns the length of the word without quotes with which a line starts.
func plainLength(line string) int {
	depth := 0
	for i := range len(line) {
		rest := line[i:]
		endsKey := rest[0] == '=' || rest == ":" || strings.HasPrefix(rest, ": ")
		switch {
		case rest[0] == '{':
			depth++
		case rest[0] == '}' && depth > 0:
			depth--
		case depth > 0: // in a field such as ${paths.data}
		case endsKey, strings.ContainsAny(rest[:1], ",]}"), strings.HasPrefix(rest, " #"):
			return i
		}
	}
	return len(line)
}
