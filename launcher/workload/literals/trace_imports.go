package literals

import (
	"cmp"
	"maps"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// importNames follows Python's statements import and from.
func (t *trace) importNames(tokens []token) {
	if t.interpreter.language != python {
		return
	}
	from, list, _ := cutAt(tokens, "import")
	if len(list) == 1 && list[0].isGroup("(") {
		list = list[0].inner
	}

	dirs := t.interpreter.dirs
	prefix := ""
	if len(from) > 0 {
		written := dottedName(from[1:])
		prefix = strings.TrimLeft(written, ".")
		if levels := len(written) - len(prefix); levels > 0 {
			dirs = []string{filepath.Join(t.source, strings.Repeat("../", levels))}
		}
	}

	for _, item := range splitAt(list, ",") {
		path, alias, _ := cutAt(item, "as")
		name := dottedName(path)
		top, last := t.importModule(strings.TrimPrefix(prefix+"."+name, "."), dirs)

		bound := cmp.Or(dottedName(alias), name)
		if len(from) == 0 && len(alias) == 0 {
			bound, _, _ = strings.Cut(name, ".")
			last = top
		}
		switch {
		case last.isUnknown(), name == "*" && last.object == nil: // a library is known by its names
		case name == "*":
			ownName := t.scope.names["__name__"]
			maps.Copy(t.scope.names, last.object.names)
			t.scope.names["__name__"] = ownName
		default:
			t.scope.names[bound] = last
		}
	}
}

func dottedName(tokens []token) string {
	var name strings.Builder
	for _, t := range tokens {
		name.WriteString(t.text)
	}
	return name.String()
}

// importModule imports a module of the project, with the packages that contain it. The last element of the name may be
// that of a variable, or *. It returns the values of the first and of the last element.
func (t *trace) importModule(name string, dirs []string) (top, last value) {
	elements := strings.Split(name, ".")
	for _, dir := range dirs {
		last = t.importElement(dir, elements[0])
		if !last.isUnknown() {
			dirs = []string{filepath.Join(dir, elements[0])}
			break
		}
	}
	top = last

	dir := dirs[0]
	for _, element := range elements[1:] {
		if last.object == nil {
			return top, value{}
		}
		if element == "*" {
			break
		}
		next, isDefined := last.object.names[element]
		if !isDefined {
			next = t.importElement(dir, element)
			last.object.names[element] = next
		}
		last = next
		dir = filepath.Join(dir, element)
	}
	return top, last
}

// importElement imports the module or package with the given name in a directory.
func (t *trace) importElement(dir, name string) value {
	base := filepath.Join(dir, name)
	if dir == "" || !disk.IsInside(t.Root, base) {
		return value{}
	}
	if module := t.interpreter.modules[base]; module != nil {
		return value{object: module}
	}

	file := t.findModule(name, []string{dir})
	if file == "" && !t.modeOf(base).IsDir() {
		if t.hasExtension(dir, name) {
			t.add(Input{Pattern: base + ".*so", Source: t.source})
		}
		return value{}
	}
	return t.importFile(base, file)
}

// importFile runs a module once. The file is "" for a package without code.
func (t *trace) importFile(key, file string) value {
	if module := t.interpreter.modules[key]; module != nil {
		return value{object: module}
	}
	module := newScope(nil)
	module.names["__name__"] = textValue(filepath.Base(key))
	t.interpreter.modules[key] = module

	if file != "" {
		saved := t.scope
		t.scope = module
		t.runSource(file)
		t.scope = saved
	}
	return value{object: module}
}

// findModule returns the project's file of a Python module, or "".
func (t *trace) findModule(name string, dirs []string) string {
	for _, dir := range dirs {
		base := filepath.Join(dir, strings.ReplaceAll(name, ".", "/"))
		for _, file := range []string{base + ".py", filepath.Join(base, "__init__.py")} {
			if disk.IsInside(t.Root, file) && t.modeOf(file).IsRegular() {
				return file
			}
		}
	}
	return ""
}

// hasExtension reports whether a directory has the compiled form of a Python module.
func (t *trace) hasExtension(dir, name string) bool {
	files, isListed := t.extensions[dir]
	if !isListed {
		files, _ = filepath.Glob(filepath.Join(dir, "*.so")) // a malformed pattern matches nothing
		t.extensions[dir] = files
	}
	for _, file := range files {
		if strings.HasPrefix(filepath.Base(file), name+".") {
			return true
		}
	}
	return false
}

// require follows that function of JavaScript, for a file of the project.
func (t *trace) require(name string) value {
	if !strings.HasPrefix(name, ".") || t.source == "" {
		return value{}
	}
	base := filepath.Join(filepath.Dir(t.source), filepath.FromSlash(name))
	if filepath.Ext(base) == ".json" {
		return t.read(localValue(base))
	}
	for _, file := range []string{base, base + ".js", filepath.Join(base, "index.js")} {
		if disk.IsInside(t.Root, file) && t.modeOf(file).IsRegular() {
			return t.importFile(file, file)
		}
	}
	return value{}
}

// poolCall matches the name of a function that a script gives to a pool.
var poolCall = lazyregexp.New(`\.(?:submit|\w*map\w*|apply\w*)\(\s*(?:partial\(\s*)?([\w.]+)`)

// runPoolModule follows a worker of a pool, which imports the main script and calls the functions that the pool gets.
func (t *trace) runPoolModule(file string) {
	t.startInterpreter(python, value{}, []value{{}}, filepath.Dir(file), func() {
		t.scope = t.importFile(file, file).object
		t.source = file
		code, _ := t.splitFile(file, t.load(file))
		for _, m := range poolCall.FindAllStringSubmatch(code, maxItems) {
			t.callBack(t.expression(python.tokenize(m[1], nil)), value{})
		}
	})
}
