// Package getopt reads options as the commands of schedulers do: --name=value, --name value,
// --na for --name where no other begins so, -n value, -nvalue, and -ab for -a -b. These are
// the rules of getopt_long(3).
//
// It differs from other such packages in one thing: an unknown option is no error. Clusters add
// options of their own, and scripts that use them are to run elsewhere, too.
package getopt

import (
	"fmt"
	"strings"
)

// A Table holds the options of one command. It is safe for concurrent use.
type Table struct {
	specs map[string]spec
	// SingleDash says that long names have one dash and no short forms, as for bsub.
	SingleDash bool
}

type spec struct {
	name  string
	takes bool // a value
}

// New makes a table. Options stand apart by spaces, the names of one option by |. An option
// that needs a value ends with =, as in "time|t= verbose|v". Any long option may have one
// behind a =.
func New(options string) *Table {
	t := &Table{specs: make(map[string]spec)}
	for option := range strings.FieldsSeq(options) {
		for name := range strings.SplitSeq(strings.TrimSuffix(option, "="), "|") {
			t.specs[name] = spec{Name(option), strings.HasSuffix(option, "=")}
		}
	}
	return t
}

// Name returns the first name of an option that is written as for [New].
func Name(option string) string {
	name, _, _ := strings.Cut(strings.TrimSuffix(option, "="), "|")
	return name
}

// An Option is one that was read.
type Option struct {
	Name  string // its first name in the table; empty when it is unknown
	Value string
	Text  string // as it was written, with its value
}

// IsOption reports whether a word is an option.
func IsOption(word string) bool { return len(word) > 1 && word[0] == '-' && word != "--" }

// Next reads the first of some words, which must be an option, and returns the words that
// remain. The error says that its value is missing.
func (t *Table) Next(words []string) (o Option, rest []string, err error) {
	word, rest := words[0], words[1:]
	o.Text = word
	s, whole := t.specs[word[1:]]
	attached := false
	switch {
	case t.SingleDash && whole:
	case word[1] == '-':
		var name string
		name, o.Value, attached = strings.Cut(word[2:], "=")
		s = t.long(name)
	default:
		s = t.specs[word[1:2]]
		switch more := word[2:]; {
		case more == "" || s.name == "":
		case s.takes:
			o.Value, attached = more, true
		case t.SingleDash:
			s = spec{}
		default:
			o.Text, rest = word[:2], append([]string{"-" + more}, rest...)
		}
	}
	o.Name = s.name
	if s.takes && !attached {
		if len(rest) == 0 {
			return o, nil, fmt.Errorf("%s needs a value", word)
		}
		o.Value, o.Text, rest = rest[0], word+" "+rest[0], rest[1:]
	}
	return o, rest, nil
}

// long finds an option by a long name, or by a beginning that only its names have.
func (t *Table) long(name string) (found spec) {
	if s, ok := t.specs[name]; ok && len(name) > 1 {
		return s
	}
	for full, s := range t.specs {
		if len(full) > 1 && strings.HasPrefix(full, name) {
			if found.name != "" && found != s {
				return spec{}
			}
			found = s
		}
	}
	return found
}
