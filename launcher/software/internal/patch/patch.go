// Package patch sends the files that the user has changed in an installed environment. Hosts apply them after they
// have installed the environment's packages.
package patch

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
)

// PrefixMarker stands for the environment's directory on a host, in the text of [Patch.WriteMarked].
const PrefixMarker = "/zorilla-prefix"

// apply is the script that applies the patch $1 to the environment $2. It first removes the old files, because they
// may be hard links into a cache. It then replaces the marker $3 with the environment's directory.
const apply = `set -e
patch=$PWD/$1
mkdir -p "$2"
cd "$2"
while IFS= read -r name; do
	if [ -e "./$name" ] || [ -L "./$name" ]; then rm -f -- "$name"; fi
done <"$patch.old"
[ ! -d "$patch" ] || cp -RP "$patch/." .
while IFS= read -r name; do
	sed "s|$3|$2|g" "$name" >"$patch.new"
	cat "$patch.new" >"$name"
done <"$patch.marked"`

// A Patch collects the changes to one environment. The names of files are slash-separated, and relative to the
// environment's directory.
type Patch struct {
	plan   *source.Plan
	name   string
	old    []string // the files to remove first
	marked []string // the files that contain PrefixMarker
}

// New returns an empty patch. Each patch of a plan needs its own name.
func New(p *source.Plan, name string) *Patch { return &Patch{plan: p, name: name} }

// Len returns the number of files that the patch changes.
func (p *Patch) Len() int { return len(p.old) }

// Remove removes a file, if it exists.
func (p *Patch) Remove(name string) { p.old = append(p.old, name) }

// Write replaces or adds a file.
func (p *Patch) Write(name string, data []byte, mode fs.FileMode) {
	p.create(name, int64(len(data)), func(file string) error { return os.WriteFile(file, data, mode.Perm()|0o600) })
}

// WriteMarked is like [Patch.Write] for a text that contains [PrefixMarker].
func (p *Patch) WriteMarked(name string, text []byte, mode fs.FileMode) {
	p.marked = append(p.marked, name)
	p.Write(name, text, mode)
}

// Copy is like [Patch.Write] for the content of the local file src, which info describes.
func (p *Patch) Copy(name, src string, info fs.FileInfo) {
	p.create(name, info.Size(), func(file string) error {
		from, err := os.Open(src)
		if err != nil {
			return err
		}
		defer from.Close()

		to, err := os.OpenFile(file, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, info.Mode().Perm()|0o600)
		if err != nil {
			return err
		}
		_, err = io.Copy(to, from)
		return errors.Join(err, to.Close())
	})
}

// Symlink replaces a file by a symbolic link.
func (p *Patch) Symlink(name, target string) {
	p.create(name, 0, func(file string) error { return os.Symlink(target, file) })
}

// create adds the work that calls write with the path of a new file in the set.
func (p *Patch) create(name string, size int64, write func(file string) error) {
	p.Remove(name)
	p.plan.Later(source.Size{Bytes: size}, func() error {
		dir := filepath.Join(p.plan.Dir, p.name)
		if !p.plan.Has(p.name) {
			p.plan.Add(dir, p.name)
		}

		file := filepath.Join(dir, filepath.FromSlash(name))
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return err
		}
		return write(file)
	})
}

// Apply adds the step that applies the patch to the environment prefix, unless the patch is empty.
func (p *Patch) Apply(prefix string) error {
	if p.Len() == 0 {
		return nil
	}

	p.plan.AddSteps(install.Step{Argv: []string{"sh", "-c", apply, "sh", p.name, prefix, PrefixMarker}})
	return errors.Join(
		p.plan.Write(p.name+".old", []byte(strings.Join(append(p.old, ""), "\n"))),
		p.plan.Write(p.name+".marked", []byte(strings.Join(append(p.marked, ""), "\n"))))
}
