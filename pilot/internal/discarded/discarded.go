// Package discarded lists the files that a program has written to a place that is about to be removed: the writable
// layer of its image, or its temporary home directory. A warning names them, and the program fails if one is a result.
//
// A layer is often visible only to the process that supervises the program. That process calls [Find] when the
// program has exited, and passes the names to the pilot in a report file, with [Write] and [Take].
package discarded

import (
	"bytes"
	"io"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/staging/envdir"
)

const (
	// maxFiles limits the length of a list. Its reader excludes settings, and the files that --return does not match, so
	// a result may come after many others.
	maxFiles = 1000
	// maxEntries limits the entries that Find examines in one tree.
	maxEntries = 500_000
	// maxReport limits the size of a report file, in bytes.
	maxReport = 256 << 10
)

// systemDirs hold temporary files and the state of the system, which nobody expects to keep.
var systemDirs = strings.Fields("/dev /proc /run /sys /tmp /var/cache /var/lib /var/lock /var/log /var/run /var/spool /var/tmp")

// cacheNames are the directories of installed packages, and those to which common libraries download their data.
var cacheNames = strings.Fields(`__pycache__ cache tmp site-packages dist-packages node_modules
	nltk_data scikit_learn_data seaborn-data tensorflow_datasets gensim-data stanza_resources mne_data nilearn_data astroML_data`)

// softwareDirs are the usual directories of installed software, which makes up most of an image.
var softwareDirs = strings.Fields(`/bin /boot /lib /lib64 /sbin /snap /usr/bin /usr/include /usr/lib /usr/lib64 /usr/libexec /usr/sbin
	/usr/share /usr/local/bin /usr/local/include /usr/local/lib /usr/local/share`)

// isSoftware reports whether a directory has the packages of the system, or those that R or Go install for a user.
func isSoftware(dir string) bool {
	isOfR := path.Base(path.Dir(dir)) == "R" && strings.HasSuffix(dir, "-library")
	isOfGo := strings.HasSuffix(dir, "/go/pkg")
	return isOfR || isOfGo || slices.Contains(softwareDirs, dir)
}

// IsCache reports whether a file or directory only serves the program that wrote it. That applies to hidden files, such
// as ~/.cache and ~/.config, to compiled Python modules, and to [cacheNames].
func IsCache(file string) bool {
	name := path.Base(file)
	if name == "tmp" && isHome(path.Dir(file)) { // unlike /tmp, users keep files there
		return false
	}
	hasCacheName := strings.HasPrefix(name, ".") || slices.Contains(cacheNames, name) || strings.HasSuffix(name, ".pyc")
	return hasCacheName || slices.Contains(systemDirs, file)
}

func isHome(dir string) bool { return dir == "~" || dir == "/root" || path.Dir(dir) == "/home" }

// Find returns the regular files in tree that have content, are not caches or software, and were modified at or after since.
// Each name begins with prefix, which is the tree's path as the user knows it. Find does not enter the directories
// for which skip, if not nil, returns true. It follows no symbolic link, and returns at most maxFiles names.
//
// The tree is untrusted, so it should be a disk.FS of an [os.Root].
func Find(tree fs.FS, prefix string, since time.Time, skip func(name string) bool) []string {
	ignores := func(file string) bool {
		if IsCache(file) || isSoftware(file) {
			return true
		}
		return skip != nil && skip(file)
	}
	isNew := func(info fs.FileInfo) bool { return info.Size() > 0 && !info.ModTime().Before(since) }
	return search(tree, prefix, ignores, isNew)
}

// FindCovered returns the files that a program has created in the covers of mountns.Mount, by the paths that it used.
// Unlike [Find], it includes hidden and empty files, because covers replace the user's own directories.
func FindCovered(covers fs.FS) []string {
	ignores := func(file string) bool { return path.Base(file) == ".cache" || path.Base(file) == "__pycache__" }
	isNew := func(info fs.FileInfo) bool { return info.Mode().Perm() != 0 } // the other files are mount points

	files := search(covers, "", ignores, isNew)
	for i, file := range files {
		_, onHost, _ := strings.Cut(file, "/")
		files[i] = "/" + onHost
	}
	return files
}

// search returns the first new regular files in tree that are not at or below an ignored path.
func search(tree fs.FS, prefix string, ignores func(file string) bool, isNew func(fs.FileInfo) bool) (files []string) {
	entries := 0
	visit := func(name string, e fs.DirEntry, err error) error {
		entries++
		if entries > maxEntries || len(files) == maxFiles {
			return fs.SkipAll
		}
		if err != nil || name == "." {
			return nil // an unreadable directory counts as empty
		}

		file := path.Join(prefix, name)
		ignored := ignores(file)
		if ignored && e.IsDir() {
			return fs.SkipDir
		}
		if ignored || !e.Type().IsRegular() {
			return nil
		}

		if info, err := e.Info(); err == nil && isNew(info) && !isInEnvironment(tree, name) {
			files = append(files, file)
		}
		return nil
	}

	_ = fs.WalkDir(tree, ".", visit) // visit returns no error
	return files
}

// isInEnvironment reports whether a file is a part of a virtual or conda environment.
func isInEnvironment(tree fs.FS, name string) bool {
	for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
		has := func(entry string) bool {
			_, err := fs.Lstat(tree, path.Join(dir, entry))
			return err == nil
		}
		if envdir.IsPrefix(has) {
			return true
		}
	}
	return false
}

// Write adds names to a report file. It writes nothing for an empty list.
func Write(report io.Writer, files []string) error {
	if len(files) == 0 {
		return nil
	}
	_, err := io.WriteString(report, strings.Join(files, "\x00")+"\x00")
	return err
}

// Take returns the names in a report file, and empties the file. The names are untrusted text.
func Take(report *os.File) []string {
	if info, err := report.Stat(); err != nil || info.Size() == 0 {
		return nil
	}
	data, _ := io.ReadAll(io.NewSectionReader(report, 0, maxReport)) // a partial list is good enough
	_ = report.Truncate(0)                                           // after a failure, the names are reported again

	data = data[:bytes.LastIndexByte(data, 0)+1] // a limit may have cut off the last name
	files := strings.FieldsFunc(string(data), func(r rune) bool { return r == 0 })
	return files[:min(len(files), maxFiles)]
}
