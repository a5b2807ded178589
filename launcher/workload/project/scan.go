package project

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/staging"
)

// A rule selects which entries of a directory are sent.
type rule int

const (
	sendUnignored rule = iota // send everything that is not ignored
	sendAll                   // the directory is ignored but named: send everything that is not private
	sendNamed                 // send only named entries
)

// contents holds the results of scanning the files to send.
type contents struct {
	*tally
	excluded       map[string]staging.Part // entries that are not sent, or are sent without content
	sparse         map[string]bool         // directories of which only named entries are sent
	omitted        []omittedEntry          // unsent entries that the program may need
	unreadable     []string                // entries that cannot be read
	links          []link                  // symbolic links that are sent
	sources        []string                // local paths of the source files that are sent
	executables    []string                // see [Project.Executables]
	shared         map[string]bool         // per-task files that are sent to every task; see [Project.Shared]
	companionFiles map[string][]string     // extra files for each per-task file; see [Project.Companions]
	notes          []string                // warnings about other ways in which workers see different files than a local run
}

// Scan determines which files are sent. Call it after all arguments have been registered.
func (p *Project) Scan() error {
	// Scan again until no link adds a file: the target of a link may be anywhere, and may contain more
	// links.
	tried := make(map[string]bool)
	err := p.scanOnce()
	for err == nil && !p.all && p.followLinks(tried) {
		err = p.scanOnce()
	}
	if err == nil {
		p.findCompanions()
	}
	return err
}

// scanOnce walks the files to send once, without following links.
func (p *Project) scanOnce() error {
	p.contents = contents{
		tally:    newTally(),
		excluded: make(map[string]staging.Part),
		sparse:   make(map[string]bool),
		shared:   make(map[string]bool),
	}
	err := p.scan()
	if !p.all && (err == nil || errors.Is(err, errTooManyFiles)) {
		err = p.tally.check(p)
	}
	return err
}

func (p *Project) scan() error {
	p.share()
	if p.sendsRoot() {
		in := sendUnignored
		if p.namedOnly {
			in = sendNamed
		} else if !p.all {
			p.forceTracked(p.Root, "")
			p.requireDir(p.Dir)
		}
		p.excludeOwnDirs()
		list, err := os.ReadDir(p.Root)
		if err != nil {
			return err
		}
		if err := p.walk(p.Root, "", list, in, p.rootRules()); err != nil {
			return err
		}
	}
	for _, o := range p.distinctPlaces() {
		if err := p.scanPlace(o); err != nil {
			return err
		}
	}
	return nil
}

// walk scans the entries of dir, whose path below Root is at.
func (p *Project) walk(dir, at string, list []fs.DirEntry, in rule, r *rules) error {
	// Even if only some entries of this directory are sent, one of its subdirectories may be sent
	// completely.
	sendsAll := in != sendNamed
	switch {
	case p.all:
	case at != "" && has(list, ".git"):
		r = r.restart(at, p.excludes(dir))
		if sendsAll {
			in = sendUnignored
			p.forceTracked(dir, at)
		}
	case (sendsAll || !p.namedOnly) && p.isUnversioned(dir, at, r):
		r, in = r.restart(at, nil), sendUnignored
		if at == "" {
			r.enter(dir, at)
		}
	}
	if at != "" && in != sendAll && (has(list, gitRules) || has(list, ownRules)) {
		r.enter(dir, at)
	}
	if has(list, ownRules) {
		for _, name := range p.reincluded(dir, at) {
			p.force(name)
		}
	}
	p.sparse[at] = in == sendNamed
	for _, d := range list {
		if err := p.entry(dir, join(at, d.Name()), d, in, r); err != nil {
			return err
		}
	}
	return nil
}

// entry decides how much of a directory entry is sent, and scans its content.
func (p *Project) entry(dir, at string, d fs.DirEntry, in rule, r *rules) error {
	if _, own := p.excluded[at]; own {
		return nil
	}
	if p.inputs[at] || p.perTask[at] != "" && !p.shared[at] { // the entry is sent separately
		p.excluded[at] = staging.Empty
		return nil
	}
	path := filepath.Join(dir, d.Name())
	var list []fs.DirEntry
	if d.IsDir() {
		var err error
		if list, err = os.ReadDir(path); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			p.recordUnreadable(at, staging.Empty)
			return nil
		}
	}
	defaultPart := p.defaultPart(dir, at, d, list, in, r)
	if d.Type()&fs.ModeSymlink != 0 && (defaultPart == staging.Whole || p.forced[at]) {
		p.links = append(p.links, link{path: path, at: at, partial: defaultPart != staging.Whole && p.onlyPassed(at)})
	}
	switch {
	case p.forced[at]:
		if in == sendNamed {
			in = sendUnignored
		}
		isIgnored := defaultPart != staging.Whole && in == sendUnignored && r.ignored(at, d.IsDir())
		if isIgnored || slices.Contains(p.bound, at) {
			in = sendAll
		}
	case defaultPart == staging.Whole:
	case d.IsDir() && p.requiredDirs[at]: // the directory contains an entry that is sent
		in = sendNamed
	default:
		p.excluded[at] = defaultPart
		p.recordOmitted(dir, at, d, list, r)
		return nil
	}
	if d.IsDir() {
		return p.walk(path, at, list, in, r)
	}
	return p.file(path, at, d)
}

// defaultPart returns how much of an entry is sent if the command does not name it.
func (p *Project) defaultPart(dir, at string, d fs.DirEntry, list []fs.DirEntry, in rule, r *rules) staging.Part {
	switch {
	case in == sendNamed, at == p.thin, p.all && isTemporaryResult(at), isPrivate(dir, d), p.isEnvironment(at, list), d.Name() == "__pycache__":
		return staging.None
	case (d.IsDir() || d.Type()&fs.ModeSymlink != 0) && IsResults(filepath.Join(dir, d.Name())):
		return staging.None
	case in == sendUnignored && r.ignored(at, d.IsDir()):
		return staging.Empty
	}
	return staging.Whole
}

// recordUnreadable records an entry that cannot be read.
func (p *Project) recordUnreadable(at string, part staging.Part) {
	p.excluded[at] = part
	p.unreadable = append(p.unreadable, at)
}

// file counts a file that is to be sent. It excludes special and unreadable files.
func (p *Project) file(path, at string, d fs.DirEntry) error {
	info, err := d.Info()
	if err != nil {
		return nil // the file was removed meanwhile
	}
	switch {
	case info.Mode()&(fs.ModeSocket|fs.ModeNamedPipe|fs.ModeDevice|fs.ModeIrregular) != 0:
		p.excluded[at] = staging.None // special files have no content to send
		return nil
	case info.Mode().IsRegular() && info.Mode().Perm()&0o444 != 0o444:
		f, err := os.Open(path)
		if err != nil {
			p.recordUnreadable(at, staging.None)
			return nil
		}
		f.Close()
	}
	if info.Mode().IsRegular() {
		p.recordSource(path, at)
		p.recordExecutable(path, info)
	}
	return p.tally.file(at, info, p.named[at] || p.all)
}

// part returns how much of an entry is sent. An entry created after [Project.Scan] is sent with its
// directory.
func (p *Project) part(at string) staging.Part {
	if part, ok := p.excluded[at]; ok {
		return part
	}
	if p.sparse[parent(at)] && !p.forced[at] && !p.requiredDirs[at] || p.all && isTemporaryResult(at) {
		return staging.None
	}
	return staging.Whole
}

// sent reports whether a local file is sent to every worker, as far as the last walk knows.
func (p *Project) sent(file string) bool {
	if !in(p.Root, file) {
		return p.placed(file) != ""
	}
	sent := p.sendsRoot()
	for at := slashed(p.Root, file); at != ""; at = parent(at) {
		if p.inputs[at] {
			return true
		}
		sent = sent && p.part(at) == staging.Whole
	}
	return sent
}

// LeavesOut reports whether dir holds the results of a run and the command names no file in it. It may be
// called on a nil Project.
func (p *Project) LeavesOut(dir string) bool {
	if !IsResults(dir) {
		return false
	}
	if p == nil || !in(p.Root, dir) {
		return true
	}
	at := slashed(p.Root, dir)
	return !p.forced[at] && !p.requiredDirs[at]
}

// force records a path below Root that is sent regardless of the ignore rules.
func (p *Project) force(at string) {
	p.forced[at] = true
	p.requireDir(parent(at))
}

// requireDir records a directory below Root that must exist on a worker, even if it is empty there.
func (p *Project) requireDir(dir string) {
	for ; dir != "" && !p.requiredDirs[dir]; dir = parent(dir) {
		p.requiredDirs[dir] = true
	}
}

// join appends name to the slash-separated path at, which may be empty.
func join(at, name string) string {
	if at == "" {
		return name
	}
	return at + "/" + name
}
