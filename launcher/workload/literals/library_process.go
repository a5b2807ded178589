package literals

import (
	"maps"
	"slices"
)

// askProcess evaluates a function that concerns the process or its code, if the call is to one.
func (t *trace) askProcess(name string, c call) (v value, ok bool) {
	first := c.at(0)
	switch name {
	case "getcwd", "getwd", "cwd", "pwd":
		return t.currentDir(), true
	case "chdir", "setwd", "cd":
		t.changeDir(first)
	case "get", "getenv", "sys.getenv":
		if c.qualifier == "environ" || name != "get" {
			fallback, hasFallback := c.argument(1, "default", "unset")
			if !hasFallback {
				fallback = no.value()
			}
			return t.environment(first.single(), fallback), true
		}
		return value{}, false
	case "isatty":
		return no.value(), c.receiver.single() == stdinPath
	case "commandargs":
		if c.at(0, "trailingOnly").truth() == yes {
			return listValue(t.interpreter.args), true
		}
	case "parse_args", "parse_known_args":
		return t.parseCall(name, c), true
	case "add_parser":
		return t.addSubcommand(first), true
	case "set_defaults":
		t.setDefaults(c)
	case "update":
		update(c)
	case "main":
		t.startHydra(c)
		return value{}, false
	case "file":
		if t.interpreter.language != rLanguage {
			return value{}, false
		}
		return t.connection(c), true
	case "require":
		return t.require(first.single()), true
	case "source", "include":
		t.include(name, first)
	case "exec":
		t.applyOverrides()
	case "insert", "append":
		t.extend(c)
	default:
		return value{}, false
	}
	return value{}, true
}

// connection evaluates R's function file, which opens nothing unless it has a mode.
func (t *trace) connection(c call) value {
	file := c.at(0)
	if file.single() == "stdin" {
		return textValue(stdinPath)
	}
	if _, hasMode := c.argument(1, "open"); hasMode {
		return t.open(file, c)
	}
	return file
}

// include follows a script that runs in the current scope. Julia finds it next to the current one.
func (t *trace) include(name string, script value) {
	if t.interpreter.language == python {
		return
	}
	if name == "include" {
		script = joinPaths(parentOf(t.ownFile()), script)
	}
	for _, file := range t.scriptOf(script) {
		t.runSource(file)
	}
}

// update follows a call that replaces entries of a dictionary. Unless the new ones are known, none is any longer.
func update(c call) {
	if c.receiver.object == nil {
		return
	}
	entries := c.receiver.object.names
	switch {
	case c.at(0).object != nil:
		maps.Copy(entries, c.at(0).object.names)
	case len(c.args) > 0:
		clear(entries)
	}
	maps.Copy(entries, c.keywords)
}

// extend follows a call that adds an item to a list in a variable, or a directory to Python's path.
func (t *trace) extend(c call) {
	item := c.at(len(c.args) - 1)
	if c.qualifier == "path" {
		t.interpreter.dirs = append(slices.Clip(t.interpreter.dirs), t.localPath(item.single()))
		return
	}
	if _, isLocal := t.scope.names[c.qualifier]; !isLocal {
		return
	}

	if c.receiver.isList && c.name == "append" {
		t.scope.names[c.qualifier] = listValue(append(slices.Clip(c.receiver.items), item))
	} else {
		t.scope.names[c.qualifier] = value{texts: mergeAll([]value{c.receiver.element(), item}).texts}
	}
}
