package project

import (
	"cmp"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// AddArg sends the files that an argument of the command names, and returns the argument to pass to the
// worker. The path may be the whole argument, or follow "KEY=", "@" or a short option as in
// "-I../include". It may also be one of several existing paths separated by commas.
// In any other argument, AddArg replaces paths as [Project.Rewrite] does.
func (p *Project) AddArg(word string) string {
	if to := p.word(word, p.path); to != word {
		return to
	}
	return p.Rewrite(word)
}

// embeddedPath matches an absolute path in a text, and captures it. A path after a colon is on another machine.
var embeddedPath = lazyregexp.New(`(?:^|[^\pL\pN_./~:*?})-])(~?/[\pL\pN_./+@%-]+)`)

// Rewrite replaces the absolute paths in text that are at or below a path which an earlier argument named. One
// file then has the same path in the whole command. Rewrite sends no further file.
func (p *Project) Rewrite(text string) string {
	if !strings.Contains(text, "/") {
		return text
	}

	for _, m := range slices.Backward(embeddedPath.FindAllStringSubmatchIndex(text, -1)) {
		start := m[2]
		known := p.knownPrefix(text[start:m[3]])
		if known == "" {
			continue
		}

		file, _ := p.absolute(known)
		to := mark(p.at(file))
		if !in(p.Root, file) {
			to, _ = p.path(known) // the argument is a path, because it was placed before
		}
		text = text[:start] + cmp.Or(to, known) + text[start+len(known):]
	}
	return text
}

// knownPrefix returns the shortest prefix of an absolute path that the command names, or "" if there is none.
func (p *Project) knownPrefix(word string) (known string) {
	for end := len(word); end > 1; end = strings.LastIndexByte(word[:end], '/') {
		file, _ := p.absolute(word[:end])
		isNamed := in(p.Root, file) && p.named[p.at(file)]
		if isNamed || p.placeOf[file]&(1<<named|1<<created) != 0 {
			known = word[:end]
		}
	}
	return known
}

// Existing is like [Project.AddArg], but it only recognizes the paths of existing files. For an argument
// without a directory it makes no system call, so it can be called for each of many tasks.
func (p *Project) Existing(word string) string {
	// Most arguments of a sweep's tasks are plain values, and there may be millions of them.
	isSeparator := func(r rune) bool { return r == '=' || r == ',' || r == '/' || r == '.' }
	if !strings.ContainsFunc(word, isSeparator) && !p.existsLocally(word) {
		return word
	}
	return p.word(word, p.existing)
}

// pathPrefix matches a prefix, such as @ or -I, that may come directly before a path.
var pathPrefix = lazyregexp.New(`^(@|-[A-Za-z])[^/.]*[/.]`)

func (p *Project) word(word string, path func(string) (string, bool)) string {
	if to, ok := path(word); ok {
		return to
	}
	key, value, ok := strings.Cut(word, "=")
	if ok {
		key += "="
		if to, ok := path(value); ok {
			return key + to
		}
	} else {
		key, value = "", word
	}
	if m := pathPrefix.FindStringSubmatch(value); m != nil {
		key, value = key+m[1], value[len(m[1]):]
	}
	list := strings.Split(value, ",")
	if slices.ContainsFunc(list, func(name string) bool { return !p.existsLocally(name) }) {
		return word
	}
	for i, name := range list {
		if to, ok := p.path(name); ok {
			list[i] = to
		}
	}
	return key + strings.Join(list, ",")
}

// existing is like [Project.path], but accepts only existing files.
func (p *Project) existing(word string) (to string, ok bool) {
	if !p.existsLocally(word) {
		return "", false
	}
	return p.path(word)
}

// existsLocally reports whether an argument is the path of an existing file.
func (p *Project) existsLocally(word string) bool {
	if !strings.Contains(filepath.ToSlash(word), "/") {
		return p.hasEntry(p.start, word)
	}
	file, _ := p.absolute(word)
	return exists(file)
}

// absolute returns the absolute path that an argument refers to. Portable reports whether the argument
// also works unchanged on a worker: it is relative and never leaves Root.
func (p *Project) absolute(word string) (file string, portable bool) {
	if rest, ok := strings.CutPrefix(word, "~/"); ok && home() != "" {
		return filepath.Join(home(), rest), false
	}
	if filepath.IsAbs(word) {
		return filepath.Clean(word), false
	}
	return filepath.Join(p.start, word), filepath.IsLocal(filepath.Join(p.Dir, word))
}

// path implements [Project.AddArg] for a string that may be a path. Ok reports whether it is one.
func (p *Project) path(word string) (to string, ok bool) {
	if word == "" || len(word) > wire.MaxPath || strings.ContainsAny(word, "\x00\n") || strings.Contains(word, "://") {
		return "", false
	}
	if p.inImage(word) {
		return word, true
	}
	typed, portable := p.absolute(word)
	_, err := os.Stat(typed)
	isHere := err == nil
	if !isHere {
		if to, ok := p.pattern(word, typed, portable); ok {
			return to, true
		}
		if p.elsewhere(word) {
			return word, true
		}
		// A path to be created must have an existing directory. An argument without a slash is not a path.
		info, err := os.Stat(filepath.Dir(typed))
		if err != nil || !info.IsDir() || !strings.ContainsRune(filepath.ToSlash(word), '/') {
			return "", false
		}
	}
	file, direct := p.route(typed)
	real, _ := located(file) // cannot fail: file is absolute
	inside := in(p.Root, file)
	if inside && p.namedOnly && file == p.Root { // a home directory is never sent, even if it is named
		return word, true
	}
	if !inside && (isSystem(real) || isShared(real) || !isHere && filepath.Dir(file) == "/") {
		return word, true
	}
	at := p.at(file)
	switch {
	case isHere:
		p.send(file)
	case !inside:
		p.place(file, created)
	case parent(at) != p.Dir:
		p.name(parent(at))
	}
	companions := p.companions(file)
	for _, other := range companions {
		p.send(other)
	}
	if direct && portable {
		return word, true
	}
	slash := word[len(strings.TrimSuffix(word, "/")):] // keep a trailing slash: programs append names to it
	if !isHere && !inside && len(companions) == 0 {
		return p.newOrHostPath(word, at) + slash, true
	}
	return mark(at) + slash, true
}

// send sends a file or directory that the command names to every worker and task, and returns its
// path in a worker's directory.
func (p *Project) send(file string) string {
	at := p.at(file)
	p.common[at] = true
	if in(p.Root, file) {
		p.name(at)
	} else {
		p.place(file, named)
	}
	return at
}

// name records a path below Root that the command names.
func (p *Project) name(at string) {
	p.named[at] = true
	p.force(at)
}

// mark returns a path in the worker's directory in the form used in arguments, starting with
// [wire.DirMark].
func mark(at string) string { return wire.DirMark + "/" + at }

// parent returns the directory that contains at, or "" at the top level.
func parent(at string) string {
	if dir := path.Dir(at); dir != "." {
		return dir
	}
	return ""
}
