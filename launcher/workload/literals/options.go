package literals

import (
	"path/filepath"
	"slices"
	"strings"
)

// An option is an option or a positional argument that the program declares, as with Python's argparse.
type option struct {
	flags    []string // empty for a positional argument
	name     string   // of its field
	fallback value
	isSwitch bool  // it takes no value
	whenSet  value // that of a switch
	isList   bool
}

// addOption follows a call such as add_argument("--data", default="data").
func (t *trace) addOption(c call) {
	if isOfOtherSubcommand(c) {
		return
	}

	var o option
	names := c.args
	if c.at(0).isList {
		names = c.at(0).items
	}
	for _, arg := range names {
		word := arg.single()
		if strings.HasPrefix(word, "-") {
			o.flags = append(o.flags, word)
		}
		if o.name == "" || strings.HasPrefix(word, "--") {
			o.name = keyOfOption(word)
		}
	}
	if name, ok := c.keywords["dest"]; ok {
		o.name = name.single()
	}

	action := c.keywords["action"].single()
	o.isSwitch = strings.HasPrefix(action, "store_") || action == "count" || c.keywords["is_flag"].truth() == yes
	o.whenSet = truthOf(action != "store_false").value()
	if action == "store_const" {
		o.whenSet = c.keywords["const"]
	}
	count, hasCount := c.keywords["nargs"]
	o.isList = hasCount && count.single() != "?"

	var hasDefault bool
	o.fallback, hasDefault = c.keywords["default"]
	if !hasDefault {
		o.fallback = truthOf(action == "store_false").value()
	}
	if len(t.interpreter.options) < maxTexts {
		t.interpreter.options = append(t.interpreter.options, o)
	}
}

// otherSubcommand is a field of the parser of a subcommand that the arguments do not name.
const otherSubcommand = unknown + "other"

// addSubcommand follows a call such as add_parser("train"), and returns the parser.
func (t *trace) addSubcommand(name value) value {
	parser := newScope(nil)
	mayNameIt := func(arg value) bool { return compare(arg, "==", name) != no }
	parser.names[otherSubcommand] = truthOf(!slices.ContainsFunc(t.interpreter.args, mayNameIt)).value()
	return value{object: parser}
}

func isOfOtherSubcommand(c call) bool { return fieldOf(c.receiver, otherSubcommand).truth() == yes }

// setDefaults follows a call such as set_defaults(run=train).
func (t *trace) setDefaults(c call) {
	if isOfOtherSubcommand(c) {
		return
	}
	for name, v := range c.keywords {
		t.interpreter.options = append(t.interpreter.options, option{flags: []string{unknown}, name: name, fallback: v})
	}
}

// keyOfOption returns the name under which a program knows an option such as --data-dir.
func keyOfOption(word string) string {
	return strings.ReplaceAll(strings.TrimLeft(word, "-+"), "-", "_")
}

// parseCall follows a call that parses the command line.
func (t *trace) parseCall(name string, c call) value {
	hasOwnList := t.interpreter.language == python && c.at(0).isList && !slices.EqualFunc(c.at(0).items, t.interpreter.args, hasSameTexts)
	if hasOwnList {
		return value{}
	}
	options := t.parseOptions()
	if name == "parse_known_args" {
		return listValue([]value{options, {}})
	}
	return options
}

func hasSameTexts(a, b value) bool { return slices.Equal(a.texts, b.texts) }

// parseOptions returns an object with the values that the arguments of the process give to its options.
func (t *trace) parseOptions() value {
	fields := newScope(nil)
	var positional []option
	for _, o := range t.interpreter.options {
		fields.names[o.name] = o.fallback
		if o.flags == nil {
			positional = append(positional, o)
		}
	}

	for args := t.interpreter.args; len(args) > 0; {
		arg := args[0]
		args = args[1:]
		flag, _, hasValue := strings.Cut(arg.textsOrUnknown()[0], "=")

		var o option
		switch {
		case isFlag(arg):
			o = t.findOption(flag)
		case len(positional) > 0:
			o = positional[0]
			positional = positional[1:]
			args = slices.Insert(slices.Clone(args), 0, arg)
			hasValue = false
		case arg.isUnknown(): // it may be any option
			return value{}
		default:
			continue
		}

		count := slices.IndexFunc(args, isFlag)
		if count < 0 {
			count = len(args)
		}
		switch {
		case hasValue:
			fields.names[o.name] = arg.mapTexts(afterEquals)
		case o.isSwitch, count == 0:
			fields.names[o.name] = o.whenSet
		case o.isList:
			fields.names[o.name] = listValue(args[:count])
			args = args[count:]
		default:
			fields.names[o.name] = args[0]
			args = args[1:]
		}
	}
	return value{object: fields}
}

func afterEquals(word string) string { return word[strings.IndexByte(word, '=')+1:] }

func isFlag(arg value) bool {
	word := arg.textsOrUnknown()[0]
	return len(word) > 1 && word[0] == '-' && strings.Trim(word, "-.0123456789") != ""
}

// findOption returns the option with a flag, which may be abbreviated. For an unknown flag, the name follows from it.
func (t *trace) findOption(flag string) option {
	isExact := func(declared string) bool { return declared == flag }
	isAbbreviated := func(declared string) bool { return strings.HasPrefix(flag, "--") && strings.HasPrefix(declared, flag) }
	for _, matches := range []func(string) bool{isExact, isAbbreviated} {
		for _, o := range t.interpreter.options {
			if slices.ContainsFunc(o.flags, matches) {
				return o
			}
		}
	}
	return option{name: keyOfOption(flag)}
}

// applyOverrides follows Python's exec. Scripts use it to replace their variables by those of the files and the options
// among their arguments.
func (t *trace) applyOverrides() {
	if t.interpreter.language != python {
		return
	}
	for _, arg := range t.interpreter.args {
		name, text, hasValue := strings.Cut(arg.single(), "=")
		switch {
		case hasValue:
			t.scope.names[keyOfOption(name)] = textValue(text)
		case filepath.Ext(name) == ".py":
			for _, file := range t.scriptOf(arg) {
				t.runSource(file)
			}
		}
	}
}

// startHydra follows a call such as hydra.main(config_path="conf", config_name="train"). An option may choose another file.
func (t *trace) startHydra(c call) {
	if c.qualifier != "hydra" || slices.ContainsFunc(t.interpreter.args, isFlag) {
		return
	}
	dir := joinPaths(parentOf(t.ownFile()), c.at(0, "config_path"))
	t.interpreter.settings = t.read(concat(joinPaths(dir, withoutExtension(c.at(1, "config_name"))), textValue(".yaml")))
}
