// Package getopt parses options as the commands of batch schedulers do, by the rules of getopt_long(3). It
// accepts --name=value, --name value, a unique prefix such as --na for --name, -n value, -nvalue, and -ab
// for -a -b.
//
// Unlike in similar packages, an unknown option is not an error. Clusters add their own options, and
// scripts that use them must also run elsewhere.
package getopt

import (
	"fmt"
	"strings"
)

// A Table holds the options of one command. It is safe for concurrent use.
type Table struct {
	specs map[string]spec
	// SingleDash means that long names take one dash and short options cannot be combined, as in bsub.
	SingleDash bool
}

type spec struct {
	name       string
	needsValue bool // the option requires a value
}

// New returns a table for a space-separated list of options. The names of one option are separated by |.
// An option that requires a value ends with =, as in "time|t= verbose|v". Any long option also accepts a
// value after an = sign.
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

// An Option is a parsed option.
type Option struct {
	Name  string // the option's first name in the table; empty if it is unknown
	Value string
	Text  string // the original text, including the value
}

// IsOption reports whether an argument is an option.
func IsOption(arg string) bool { return len(arg) > 1 && arg[0] == '-' && arg != "--" }

// Next parses the first of args, which must be an option, and returns the remaining arguments. It returns an
// error if the option's value is missing.
func (t *Table) Next(args []string) (o Option, rest []string, err error) {
	arg := args[0]
	rest = args[1:]
	o.Text = arg
	s, exact := t.specs[arg[1:]]
	attached := false

	switch {
	case t.SingleDash && exact: // the whole word is the option's name
	case arg[1] == '-':
		var name string
		name, o.Value, attached = strings.Cut(arg[2:], "=")
		s = t.long(name)
	default:
		s = t.specs[arg[1:2]]
		switch more := arg[2:]; {
		case more == "" || s.name == "": // nothing follows the letter, or the option is unknown
		case s.needsValue:
			o.Value = more
			attached = true
		case t.SingleDash:
			s = spec{}
		default:
			o.Text = arg[:2]
			rest = append([]string{"-" + more}, rest...)
		}
	}

	o.Name = s.name
	if s.needsValue && !attached {
		if len(rest) == 0 {
			return o, nil, fmt.Errorf("%s needs a value", arg)
		}
		o.Value = rest[0]
		o.Text = arg + " " + rest[0]
		rest = rest[1:]
	}
	return o, rest, nil
}

// long finds an option by its long name or by an unambiguous prefix.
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
