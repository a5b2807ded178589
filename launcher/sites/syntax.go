package sites

import (
	"errors"
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// parseTOML returns the tables and keys in the text of the file with the given name, or a [*FileError].
func parseTOML(name string, text []byte) (map[string]any, error) {
	var tree map[string]any
	err := toml.Unmarshal(text, &tree)
	if err == nil {
		return tree, nil
	}

	e := &FileError{File: name}
	line := ""
	if d, ok := errors.AsType[*toml.DecodeError](err); ok {
		e.Line, e.Col = d.Position()
		lines := strings.Split(string(text), "\n")
		line = strings.TrimSuffix(lines[min(e.Line, len(lines))-1], "\r")
	}

	// The library has no type for a duplicate key.
	problem := strings.TrimPrefix(err.Error(), "toml: ")
	if strings.Contains(problem, "already exists") || strings.Contains(problem, "already defined") {
		e.Text = hint.Add(problem, "give each site a unique name, and set each key only once")
	} else {
		e.Text = hint.Add("invalid TOML: "+problem, syntaxHint(line))
	}
	return nil, e
}

// keyAndValue matches a line that sets a key, also in the style of YAML, and captures the key, the sign and the value.
var keyAndValue = lazyregexp.New(`^\s*([\w.-]+)\s*(=|:\s)\s*(.*?)\s*(?:\s#[^"']*)?$`)

// hostName matches a line of a list of hosts.
var hostName = lazyregexp.New(`^\s*[\w.@-]+(:\d+|\s+slots=\d+)?\s*$`)

// syntaxHint says how to correct a line that is not valid TOML.
func syntaxHint(line string) string {
	isOddSpace := func(r rune) bool { return r > unicode.MaxASCII && (unicode.IsSpace(r) || unicode.Is(unicode.Cf, r)) }
	switch trimmed := strings.TrimSpace(line); {
	case !utf8.ValidString(line), strings.ContainsRune(line, 0):
		return "save the file as UTF-8"
	case strings.ContainsRune(line, '\r'):
		return "save the file with Unix or Windows line endings"
	case strings.ContainsAny(line, "“”„‘’«»"):
		return `replace the typographic quotes by plain ones: "`
	case strings.ContainsFunc(line, isOddSpace):
		return "the line has a no-break or invisible space, as text from a web page often does; type it again"
	case strings.HasPrefix(trimmed, "```"):
		return "delete the lines that start with ```"
	case strings.HasPrefix(trimmed, "//"), strings.HasPrefix(trimmed, ";"):
		return "start a comment with #"
	case strings.HasPrefix(trimmed, "["):
		return "start a site with a line such as [site.NAME]"
	case hostName.MatchString(line):
		return "a sites file is not a list of hosts; name each host with --site HOST, or save it with zorilla sites add NAME HOST"
	}

	m := keyAndValue.FindStringSubmatch(line)
	if m == nil {
		return `write each setting as KEY = "VALUE", and put commas between the items of a list; see zorilla help sites-file`
	}
	return valueHint(m[1], m[3])
}

// valueHint says how to set a key to the value that the user has typed.
func valueHint(key, value string) string {
	inner := strings.Trim(value, `"'`)
	var valid map[string]any
	switch {
	case value == "":
		return fmt.Sprintf(`write %s = "VALUE", or delete the line`, key)
	case strings.HasPrefix(value, "["), strings.HasPrefix(value, "{"):
		return fmt.Sprintf(`put each text in quotes, with commas between them, as in %s = ["a", "b"]`, key)
	case strings.EqualFold(value, "true"), strings.EqualFold(value, "false"):
		value = strings.ToLower(value)
	case toml.Unmarshal([]byte("v = "+value), &valid) == nil: // only the sign was wrong
	case strings.Contains(inner, `"`):
		return "put the whole value in one pair of quotes, and use single quotes if it contains double ones"
	default:
		return "put the value in quotes: " + format.Shortened(key+" = "+tomlString(inner), 200)
	}
	return "write " + format.Shortened(key+" = "+value, 200)
}
