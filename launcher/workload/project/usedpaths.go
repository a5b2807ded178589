package project

import (
	"bytes"
	"compress/gzip"
	"io"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of [Contents.UsedPaths]. A list has its first paths near its start, but a compiled program may have one anywhere.
const (
	maxSearchedFiles  = 1000 // of those that the command names, and of the others
	maxSearchedTasks  = 100  // of the tasks' own files, which are alike
	maxSearchedGzip   = 1 << 20
	maxSearchedText   = 64 << 10
	maxSearchedBinary = 32 << 20
	maxSearchedBytes  = 128 << 20
)

// searchedFiles lists the local paths of the files that [Contents.UsedPaths] reads.
type searchedFiles struct {
	named  []string
	others []string
}

func (s *searchedFiles) add(file string, isNamed bool) {
	list := &s.others
	if isNamed {
		list = &s.named
	}
	if len(*list) < maxSearchedFiles {
		*list = append(*list, file)
	}
}

// UsedPaths has patterns for the paths that are in a job's files. A list that would be too long has only "*".
type UsedPaths struct {
	InRoot []string // the absolute paths below Root, relative to it; "." is Root itself, in code or settings
	Above  []string // the names that follow "../", in compiled programs and in files that the command names
}

// UsedPaths searches the command and the files that are sent, such as a list of samples or a compiled program. More has the local
// paths of further files or programs that the job uses.
func (c *Contents) UsedPaths(more []string) UsedPaths {
	inRoot := make(map[string]bool)
	above := make(map[string]bool)
	search := func(text []byte, includesRoot bool) {
		for _, rest := range bytes.Split(text, []byte(c.loc.Root))[1:] {
			if pattern := patternAfterRoot(rest); pattern != "." || includesRoot {
				inRoot[pattern] = true
			}
		}
	}
	search([]byte(strings.Join(c.Sources.command, "\n")), true)
	for _, file := range more {
		if real := Real(file); real != file { // such as a link in ~/bin to a program of the project
			search([]byte(real), true)
		}
	}

	perTask := slices.Sorted(maps.Values(c.files.perTask))
	named := slices.Concat(more, c.searched.named, perTask[:min(len(perTask), maxSearchedTasks)])

	var text bytes.Buffer
	room := maxSearchedBytes
	for i, file := range slices.Concat(named, c.searched.others) {
		text.Reset()
		readStart(&text, file)

		// Root's own path is also in many files that no program obeys, such as logs.
		isNamed := i < len(named)
		base := filepath.Base(file)
		search(text.Bytes(), isNamed || IsSource(base) || settings.MatchString(base))

		isCompiled := bytes.HasPrefix(text.Bytes(), []byte("\x7fELF"))
		if isNamed || isCompiled {
			for _, rest := range bytes.Split(text.Bytes(), []byte("../"))[1:] {
				name, _, _ := strings.Cut(plainStart(rest), "/")
				above[name] = true
			}
		}

		room -= text.Len()
		if room < 0 {
			break
		}
	}
	return UsedPaths{InRoot: patternList(inRoot), Above: patternList(above)}
}

func patternList(patterns map[string]bool) []string {
	delete(patterns, "")
	if len(patterns) > wire.MaxProjectPaths {
		return []string{"*"}
	}
	return slices.Sorted(maps.Keys(patterns))
}

// readStart reads the part of a regular file that is searched for paths. A file that cannot be read has none.
func readStart(text *bytes.Buffer, file string) {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() {
		return
	}
	f, err := os.Open(file)
	if err != nil {
		return
	}
	defer f.Close()

	limit := int64(maxSearchedText)
	if info.Mode()&0o111 != 0 {
		limit = maxSearchedBinary
	}

	var content io.Reader = f
	if filepath.Ext(file) == ".gz" && info.Size() <= maxSearchedGzip { // a larger file has data, and is no list
		content, err = gzip.NewReader(f)
		if err != nil {
			return
		}
	}
	_, _ = text.ReadFrom(io.LimitReader(content, limit)) // a partial read is good enough
}

// plainStart returns the start of a path, up to the first character that may end it or that a program may replace.
func plainStart(text []byte) string {
	return plainPath.FindString(string(text[:min(len(text), wire.MaxName)]))
}

var plainPath = lazyregexp.New(`^[\pL\pN_./+-]*`)

// patternAfterRoot returns the pattern for the text that follows Root's path. That is "." for Root itself, and "" for a
// path outside it.
func patternAfterRoot(rest []byte) string {
	name := plainStart(rest)
	if name != "" && name[0] != '/' { // such as a directory "project2"
		return ""
	}

	name = path.Clean("." + name)
	switch {
	case name == ".":
		return name
	case filepath.IsLocal(name):
		return name + "*"
	}
	return ""
}
