package sshconfig

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// blanks separate the words of a line.
const blanks = " \t"

// A directive is one line of a configuration.
type directive struct {
	keyword string   // in lower case; empty for a blank line or a comment
	text    string   // the rest of the line, as it is written
	args    []string // the words of text, without quotes and without a comment
}

// parseDirective parses a line as process_config_line_depth in OpenSSH's readconf.c does.
func parseDirective(line string) (directive, error) {
	line = strings.Trim(line, blanks+"\r\n\f")
	if line == "" || line[0] == '#' {
		return directive{}, nil
	}

	end := strings.IndexAny(line, blanks+"=")
	if end < 0 {
		end = len(line)
	}
	d := directive{keyword: strings.ToLower(line[:end])}
	d.text = strings.TrimLeft(strings.TrimPrefix(strings.TrimLeft(line[end:], blanks), "="), blanks)

	var err error
	d.args, err = splitWords(d.text, withComments)
	if err == nil && len(d.args) == 0 {
		err = errors.New(line[:end] + " has no value")
	}
	return d, err
}

// A commentRule says whether a word that starts with # begins a comment.
type commentRule bool

const (
	withComments    commentRule = true
	withoutComments commentRule = false
)

// splitWords splits text as argv_split in OpenSSH's misc.c does.
func splitWords(text string, rule commentRule) (words []string, err error) {
	for {
		text = strings.TrimLeft(text, blanks)
		isComment := rule == withComments && strings.HasPrefix(text, "#")
		if text == "" || isComment {
			return words, nil
		}

		var word string
		word, text, err = cutWord(text)
		if err != nil {
			return nil, err
		}
		words = append(words, word)
	}
}

// cutWord returns the first word of text without its quotes and escapes, and the text after it.
func cutWord(text string) (word, rest string, err error) {
	var b strings.Builder
	var quote byte
	for i := 0; i < len(text); i++ {
		escapable := `'"\`
		if quote == 0 {
			escapable += " "
		}

		c := text[i]
		isEscape := c == '\\' && i+1 < len(text) && strings.IndexByte(escapable, text[i+1]) >= 0
		switch {
		case isEscape:
			i++
			b.WriteByte(text[i])
		case quote != 0 && c == quote:
			quote = 0
		case quote != 0:
			b.WriteByte(c)
		case c == '"', c == '\'':
			quote = c
		case c == ' ', c == '\t':
			return b.String(), text[i:], nil
		default:
			b.WriteByte(c)
		}
	}

	if quote != 0 {
		return "", "", errors.New("a closing quote is missing")
	}
	return b.String(), "", nil
}

// matchesList reports whether s matches one of the patterns, and none of those that start with !. See PATTERNS in
// ssh_config(5).
func matchesList(s string, patterns []string) bool {
	found := false
	for _, p := range patterns {
		p, negated := strings.CutPrefix(p, "!")
		if !matches(s, p) {
			continue
		}
		if negated {
			return false
		}
		found = true
	}
	return found
}

// matches reports whether s matches a pattern, in which only * and ? are special.
func matches(s, pattern string) bool {
	matched := make([]bool, len(s)+1) // whether the pattern so far matches the first i bytes of s
	matched[0] = true
	for _, p := range []byte(pattern) {
		if p == '*' {
			for i := range len(s) {
				matched[i+1] = matched[i+1] || matched[i]
			}
			continue
		}

		for i := len(s) - 1; i >= 0; i-- {
			fits := p == '?' || p == s[i]
			matched[i+1] = matched[i] && fits
		}
		matched[0] = false
	}
	return matched[len(s)]
}

// includedFiles returns the files that an argument of Include names. A relative pattern starts in dir.
func includedFiles(pattern, dir, home string) ([]string, error) {
	if rest, ok := strings.CutPrefix(pattern, "~/"); ok {
		pattern = filepath.Join(home, rest)
	} else if !filepath.IsAbs(pattern) {
		pattern = filepath.Join(dir, pattern)
	}

	// ssh's wildcards do not match a leading dot, as in an editor's swap file, and it finds no lines in a directory.
	files, err := filepath.Glob(pattern)
	isHidden := func(name string) bool { return strings.HasPrefix(filepath.Base(name), ".") }
	return slices.DeleteFunc(files, func(name string) bool {
		info, err := os.Stat(name)
		isDir := err == nil && info.IsDir()
		return isDir || (isHidden(name) && !isHidden(pattern))
	}), err
}
