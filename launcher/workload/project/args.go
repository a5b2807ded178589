package project

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Args translates the arguments of a command for the workers. It recognizes paths, adds their files to the
// [Selection], and replaces each path that would not lead to the same file on a worker.
type Args struct {
	loc   *Location
	files *Selection
	local *inspector

	image   *Image   // see [Options]
	targets []string // see [Options.BindTargets]
	remote  bool     // see [Options]
	written []string // see [Options]

	sitePaths   []string // paths that may exist only at a site
	leftToImage []string // see [Args.LeftToImage]
}

func newArgs(loc *Location, files *Selection, local *inspector, o Options) *Args {
	return &Args{
		loc:     loc,
		files:   files,
		local:   local,
		image:   o.Image,
		targets: o.BindTargets,
		remote:  o.Remote,
		written: o.Written,
	}
}

// Add sends the files that an argument of the command names, and returns the argument to pass to the
// worker. The path may be the whole argument, or follow "KEY=", "@" or a short option as in
// "-I../include". It may also be one of several existing paths separated by commas.
// In any other argument, Add replaces paths as [Args.Rewrite] does.
func (a *Args) Add(word string) string {
	if to := a.word(word, a.path); to != word {
		return to
	}
	if strings.ContainsAny(word, `'"`) { // the argument may be a program, as for python3 -c
		a.AddResults(word)
	}
	return a.Rewrite(word)
}

// embeddedPath matches an absolute path in a text, and captures it. A path after a colon is on another machine.
var embeddedPath = lazyregexp.New(`(?:^|[^\pL\pN_./~:*?})-])(~?/[\pL\pN_./+@%-]+)`)

// Rewrite replaces the absolute paths in text that are at or below a path which an earlier argument named. One
// file then has the same path in the whole command. Rewrite sends no further file.
func (a *Args) Rewrite(text string) string {
	if !strings.Contains(text, "/") {
		return text
	}

	for _, m := range slices.Backward(embeddedPath.FindAllStringSubmatchIndex(text, -1)) {
		start := m[2]
		known := a.knownPrefix(text[start:m[3]])
		if known == "" {
			continue
		}

		file, _ := a.absolute(known)
		to := a.mark(a.files.at(file))
		if !in(a.loc.Root, file) {
			to, _ = a.path(known) // the argument is a path, because it was placed before
		}
		text = text[:start] + cmp.Or(to, known) + text[start+len(known):]
	}
	return text
}

// knownPrefix returns the shortest prefix of an absolute path that the command names, or "" if there is none.
func (a *Args) knownPrefix(word string) (known string) {
	for end := len(word); end > 1; end = strings.LastIndexByte(word[:end], '/') {
		file, _ := a.absolute(word[:end])
		isNamed := in(a.loc.Root, file) && a.files.named[a.files.at(file)]
		if isNamed || a.files.placeOf[file]&(1<<named|1<<created) != 0 {
			known = word[:end]
		}
	}
	return known
}

// Existing is like [Args.Add], but it only recognizes the paths of existing files. For an argument
// without a directory it makes no system call, so it can be called for each of many tasks.
func (a *Args) Existing(word string) string {
	// Most arguments of a sweep's tasks are plain values, and there may be millions of them.
	isSeparator := func(r rune) bool { return r == '=' || r == ',' || r == '/' || r == '.' }
	if !strings.ContainsFunc(word, isSeparator) && !a.existsLocally(word) {
		return word
	}
	return a.word(word, a.existing)
}

// pathPrefix matches a prefix, such as @ or -I, that may come directly before a path.
var pathPrefix = lazyregexp.New(`^(@|-[A-Za-z])[^/.]*[/.]`)

func (a *Args) word(word string, path func(string) (string, bool)) string {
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
	if slices.ContainsFunc(list, func(name string) bool { return !a.existsLocally(name) }) {
		return word
	}
	for i, name := range list {
		if to, ok := a.path(name); ok {
			list[i] = to
		}
	}
	return key + strings.Join(list, ",")
}

// existing is like [Args.path], but accepts only existing files.
func (a *Args) existing(word string) (to string, ok bool) {
	if !a.existsLocally(word) {
		return "", false
	}
	return a.path(word)
}

// existsLocally reports whether an argument is the path of an existing file.
func (a *Args) existsLocally(word string) bool {
	if !strings.Contains(filepath.ToSlash(word), "/") {
		return a.local.hasEntry(a.loc.start, word)
	}
	file, _ := a.absolute(word)
	return exists(file)
}

// absolute returns the absolute path that an argument refers to. Portable reports whether the argument
// also works unchanged on a worker: it is relative and never leaves Root. The path is empty if the argument can
// only refer to a file at a site.
func (a *Args) absolute(word string) (file string, portable bool) {
	if rest, ok := strings.CutPrefix(word, "~/"); ok && home() != "" {
		return filepath.Join(home(), rest), false
	}
	if format.IsSitePath(word) {
		return "", false
	}
	if filepath.IsAbs(word) {
		return filepath.Clean(word), false
	}
	return filepath.Join(a.loc.start, word), filepath.IsLocal(filepath.Join(a.loc.Dir, word))
}

// path implements [Args.Add] for a string that may be a path. Ok reports whether it is one.
func (a *Args) path(word string) (to string, ok bool) {
	if !mayBePath(word) || strings.Contains(word, "://") {
		return "", false
	}
	if format.IsSitePath(word) {
		if a.remote && a.image == nil && !a.isBound(word) {
			a.addSitePath(word)
		}
		return word, true
	}
	if a.inImage(word) {
		return word, true
	}

	typed, portable := a.absolute(word)
	_, err := os.Stat(typed)
	isHere := err == nil
	if !isHere {
		if to, ok := a.pattern(word, typed, portable); ok {
			return to, true
		}
		if a.elsewhere(word) {
			return word, true
		}

		// A path to be created must have an existing directory. An argument without a slash is not a path.
		info, err := os.Stat(filepath.Dir(typed))
		if err != nil && filepath.VolumeName(word) != "" {
			return a.belowNewDir(typed)
		}
		if err != nil || !info.IsDir() || !strings.ContainsRune(filepath.ToSlash(word), '/') {
			return "", false
		}
	}

	file, direct := a.files.route(typed)
	real, _ := located(file) // cannot fail: file is absolute
	inside := in(a.loc.Root, file)
	if a.files.namedOnly && file == a.loc.Root { // a home directory is never sent, even if it is named
		return word, true
	}
	isNewInTop := !isHere && filepath.Dir(file) == "/"
	if !inside && (isShared(real) || isNewInTop) {
		return word, true
	}

	at := a.files.at(file)
	switch {
	case isHere:
		a.files.send(file)
	case !inside:
		a.files.place(file, created)
	case parent(at) != a.loc.Dir:
		a.files.name(parent(at))
	}
	companions := a.local.companions(file)
	for _, other := range companions {
		a.files.send(other)
	}

	if direct && portable {
		return word, true
	}
	slash := word[len(strings.TrimSuffix(word, "/")):] // keep a trailing slash: programs append names to it
	if !isHere && !inside && len(companions) == 0 {
		return a.newOrHostPath(word, at) + slash, true
	}
	return a.mark(at) + slash, true
}

// belowNewDir is [Args.path] for an absolute path of Windows whose directory does not exist yet. Linux would take the
// drive for a directory, so the path is replaced all the same.
func (a *Args) belowNewDir(file string) (to string, ok bool) {
	dir := filepath.Dir(file)
	if dir == file {
		return "", false
	}
	to, ok = a.path(dir)
	return to + "/" + filepath.Base(file), ok
}

// AddPerTask registers a sweep value that may name a file. The file is sent only to the tasks that have this
// value, and not with its directory, unless [Contents.Shared] reports true. AddPerTask returns the argument to
// pass to such a task, and the file's path in the worker's directory. The path is empty if the value names
// no local file.
func (a *Args) AddPerTask(value string) (word, at string) {
	if !mayBePath(value) {
		return value, ""
	}
	typed, portable := a.absolute(value)
	if _, err := os.Stat(typed); err != nil {
		return value, ""
	}
	if a.isBound(value) && !inProject(a.loc.Root, typed) {
		return value, ""
	}

	file, direct := a.files.route(typed)
	if file == a.loc.Root {
		return value, "" // the project directory is sent to all tasks
	}

	at = a.files.at(file)
	a.files.perTask[at] = file
	if direct && portable {
		return value, at
	}
	return a.mark(at), at
}

// isBound reports whether an argument is a path at or below the target of a bind.
func (a *Args) isBound(word string) bool {
	return slices.ContainsFunc(a.targets, func(target string) bool { return word == target || strings.HasPrefix(word, target+"/") })
}

// mark returns a path in the worker's directory in the form used in arguments, starting with
// [wire.DirMark]. It has the separators of this machine if all workers run here.
func (a *Args) mark(at string) string {
	if !a.remote {
		return wire.DirMark + filepath.FromSlash("/"+at)
	}
	return wire.DirMark + "/" + at
}

// mayBePath reports whether a word has the length and the characters of a path that can be sent.
func mayBePath(word string) bool {
	return word != "" && len(word) <= wire.MaxPath && !strings.ContainsAny(word, "\x00\n")
}
