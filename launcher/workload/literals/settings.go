package literals

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A settingsFile is a configuration file that the program reads.
type settingsFile struct {
	source   string
	settings []setting
}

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

// findSettings reads the configuration files that the command or the uses name, unless they have been read before.
func (s *search) findSettings(uses pathUses) (found []settingsFile) {
	add := func(v value, dirs []string) {
		if !isSettingsName(v.text) {
			return
		}
		in, ok := s.inputOf(v.text)
		if filepath.IsAbs(v.text) {
			in.Pattern = v.text
		} else if !ok {
			return
		}

		for dir := filepath.Dir(v.source); v.source != "" && disk.IsInside(s.Root, dir) && dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
			dirs = append(slices.Clip(dirs), dir)
		}
		for _, dir := range dirs {
			file := filepath.FromSlash(in.Pattern)
			if !filepath.IsAbs(file) {
				file = filepath.Join(dir, file)
			}
			if text := s.readSettings(file); text != "" {
				found = append(found, settingsFile{source: file, settings: parseSettings(text)})
			}
		}
	}

	for _, word := range s.Calls[0].Words {
		add(value{text: word[strings.LastIndexByte(word, '=')+1:]}, s.Calls[0].Dirs)
	}
	for _, how := range []use{read, passed, configured} {
		for _, text := range slices.Sorted(maps.Keys(uses[how])) {
			if uses.isInput(how, text) {
				add(uses[how][text], s.found.WorkDirs)
			}
		}
	}
	return found
}

// readSettings returns the text of a configuration file, or "" if it must not be searched or has been before.
func (s *search) readSettings(file string) string {
	isNew := !s.isRead[file] && len(s.isRead) < maxSources && s.modeOf(file).IsRegular()
	if !isNew || !s.MayRead(file) || !s.mayChooseInputs(file) || secret.HasName(filepath.ToSlash(file)) {
		return ""
	}
	s.isRead[file] = true

	text := command.ScriptText(file)
	if len(text) > maxSettings {
		return ""
	}
	return text
}

// parseSettings returns the values in a text of YAML, JSON, TOML or a similar format.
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

// addSettings evaluates a configuration file.
func (f *codeFlow) addSettings(file settingsFile, uses pathUses) {
	f.source = file.source
	f.begin(new(block))
	for _, s := range file.settings {
		values := f.interpolate(s.text)
		if s.section == "defaults" { // Hydra chooses further files in this way
			for _, v := range values {
				v.text = path.Join(strings.TrimPrefix(s.key, "defaults"), v.text) + ".yaml"
				f.use(read, []value{v})
			}
		}
		if hasAny(wordsOf(s.section), outputWords) || s.section == "paths" {
			values = named(s.section, values)
		}
		f.addSetting(s.key, values)
	}
	f.block.addUsesTo(uses)
}
