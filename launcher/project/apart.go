package project

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Apart takes a value of a sweep that may name a file. Only the tasks get it that have the
// value, so it does not go with its directory. It returns the value as such a task gets it, and
// where the file is in the worker's directory; at is empty when the value names nothing here.
func (p *Project) Apart(value string) (word, at string) {
	if value == "" || len(value) > wire.MaxPath || strings.ContainsAny(value, "\x00\n") {
		return value, ""
	}
	file := value
	if !filepath.IsAbs(file) {
		file = filepath.Join(p.start, file)
	}
	if _, err := os.Stat(file); err != nil {
		return value, ""
	}
	file = filepath.Join(Real(filepath.Dir(file)), filepath.Base(file))
	if !in(p.Root, file) {
		at = p.outside() + "/" + filepath.Base(file)
		return mark(at), at
	}
	if at = slashed(p.Root, file); at == "" {
		return value, "" // the directory itself goes to all
	}
	p.given[at] = true
	if filepath.IsAbs(value) {
		return mark(at), at
	}
	return value, at
}
