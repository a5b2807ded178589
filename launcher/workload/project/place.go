package project

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/staging"
)

// outside is the directory in a worker's directory that holds the files from outside Root.
const outside = "outside"

// A place is a file or directory outside Root that also exists on a worker.
type place struct {
	src  string // the local path
	at   string // the path in a worker's directory
	kind placeKind
}

type placeKind int

const (
	named   placeKind = iota // an existing file or directory that the command names
	linked                   // the target of a symbolic link; it is sent without its private files
	created                  // a path in the command that does not exist yet, although its directory does
	passed                   // a directory that a path passes through; it is sent without content
)

// at returns the path that a local file has in a worker's directory.
func (p *Project) at(file string) string {
	if in(p.Root, file) {
		return slashed(p.Root, file)
	}
	volume := filepath.VolumeName(file)
	return path.Join(p.outside(), filepath.ToSlash(strings.TrimSuffix(volume, ":")+file[len(volume):]))
}

// outside returns the name of the directory for files from outside Root. It picks a name that the project
// does not use.
func (p *Project) outside() string {
	top := outside
	for n := 2; p.hasEntry(p.Root, top); n++ {
		top = outside + "-" + strconv.Itoa(n)
	}
	return top
}

// place adds a file or directory outside Root, unless it has been added before.
func (p *Project) place(file string, kind placeKind) {
	if p.untrusted.Leaves(file) { // possible only if Root is a part of the untrusted project
		p.withheld = append(p.withheld, Real(file))
		return
	}
	kinds := p.placeOf[file]
	if kinds&(1<<kind) == 0 {
		p.placeOf[file] = kinds | 1<<kind
		p.places = append(p.places, place{src: file, at: p.at(file), kind: kind})
	}
}

// placed returns file, or its nearest parent, if that is a path outside Root that is sent with its
// content. Otherwise it returns "".
func (p *Project) placed(file string) string {
	for ; file != filepath.Dir(file); file = filepath.Dir(file) {
		if p.placeOf[file]&(1<<named|1<<linked) != 0 {
			return file
		}
	}
	return ""
}

// distinctPlaces returns the files and directories outside Root that are sent, except those that are sent
// as part of another one.
func (p *Project) distinctPlaces() (list []place) {
	for _, o := range p.places {
		if o.kind != named && p.placeOf[o.src]&(1<<named) != 0 {
			continue
		}
		dir := p.placed(filepath.Dir(o.src))
		if dir == "" {
			list = append(list, o)
			continue
		}
		// A linked directory is sent without its private files, so a named file in it is sent separately.
		// That is impossible below a link in that directory, because the link is also a link on the
		// worker.
		isPlain := Real(o.src) == filepath.Join(Real(dir), slashed(dir, o.src))
		if o.kind == named && p.placeOf[dir]&(1<<named) == 0 && isPlain {
			list = append(list, o)
		}
	}
	return list
}

// placeInputs returns the staging inputs for the files and directories outside Root.
func (p *Project) placeInputs() (list []staging.Input) {
	empty := make(map[string]bool)
	for _, o := range p.distinctPlaces() {
		input := staging.Input{Src: o.src, Dst: o.at}
		switch o.kind {
		case linked:
			input.Part = func(at string) staging.Part {
				if isSendable(filepath.Join(o.src, filepath.FromSlash(at))) {
					return staging.Whole
				}
				return staging.None
			}
		case created:
			input.Src, input.Dst = filepath.Dir(o.src), path.Dir(o.at)
			fallthrough
		case passed:
			if empty[input.Dst] {
				continue
			}
			empty[input.Dst] = true
			input.Part = func(string) staging.Part { return staging.None }
		}
		list = append(list, input)
	}
	return list
}

// scanPlace counts the files that are sent from a path outside Root, and collects its symbolic links.
func (p *Project) scanPlace(o place) error {
	if o.kind != named && o.kind != linked {
		return nil
	}
	src, err := filepath.EvalSymlinks(o.src)
	if err != nil {
		return err
	}
	name := Shown(p.start, o.src)
	return filepath.WalkDir(src, func(file string, d fs.DirEntry, err error) error {
		if o.kind == linked && file != src && !isSendable(file) {
			return skip(d)
		}
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return nil // the file was removed meanwhile
		}
		p.recordExecutable(file, info)
		if file == src {
			p.recordSource(file, o.at)
			return p.tally.file(name, info, o.kind == named)
		}
		if d.Type()&fs.ModeSymlink != 0 {
			p.links = append(p.links, link{path: file})
		}
		return p.tally.file(join(name, slashed(src, file)), info, false)
	})
}

// skip returns the error with which [filepath.WalkDir] omits an entry.
func skip(d fs.DirEntry) error {
	if d != nil && d.IsDir() {
		return fs.SkipDir
	}
	return nil
}

// listing returns the sorted names in a directory, as they were at the first call.
func (p *Project) listing(dir string) []string {
	names, ok := p.listings[dir]
	if !ok {
		entries, _ := os.ReadDir(dir) // a directory that cannot be listed counts as empty
		for _, d := range entries {
			names = append(names, d.Name())
		}
		p.listings[dir] = names
	}
	return names
}

func (p *Project) hasEntry(dir, name string) bool {
	_, found := slices.BinarySearch(p.listing(dir), name)
	return found
}
