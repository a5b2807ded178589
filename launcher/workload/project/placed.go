package project

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/stored"
)

// A PlacedList records the results that runs have put in a project. They count as a part of the project, even if git
// ignores them. It also records the results that were put outside the project, so that a later run can replace them.
//
// Each project has one file in Store. That is outside the project, so neither a job nor the author of a project can
// add an entry. It is also outside the state of any run, so it lasts as long as the project. The zero PlacedList records
// nothing.
type PlacedList struct {
	Store string // a private directory
	Start string // absolute path of the directory in which the command runs
}

// A PlacedFile describes a result as it was put in place.
type PlacedFile struct {
	Type     fs.FileMode
	Size     int64
	Modified int64 // in nanoseconds since 1970

	// Sandboxed is set for code that a sandboxed job has written. Only other sandboxed jobs get it.
	Sandboxed bool
	// Guarded is set if the file stops being a result when it changes. Otherwise a job could plant an empty
	// credentials.json, and get that file after the user has filled it in. A file outside the project is guarded too,
	// because it may be replaced by a job that has not seen it. [PlacedList.Add] sets the field.
	Guarded bool
	// Lapsed is set by [PlacedList.Files] if a guarded file has changed. It then belongs to the user.
	Lapsed bool
}

// NewPlacedFile returns the description of a file, link or directory.
func NewPlacedFile(info fs.FileInfo) PlacedFile {
	if info.IsDir() {
		return PlacedFile{Type: fs.ModeDir}
	}
	return PlacedFile{Type: info.Mode().Type(), Size: info.Size(), Modified: info.ModTime().UnixNano()}
}

// IsAt reports whether the file at path is unchanged.
func (f PlacedFile) IsAt(path string) bool {
	info, err := os.Lstat(path)
	if err != nil {
		return false
	}
	now := NewPlacedFile(info)
	return now.Type == f.Type && now.Size == f.Size && now.Modified == f.Modified
}

// secretName matches the paths of files that may hold secrets.
var secretName = lazyregexp.New(`(?i)secret|credential|passw|(token|auth|key|login|private)s?([^a-z]|$)`)

const (
	recordSuffix    = ".gob"
	recordLockWait  = time.Minute
	recordRetention = 90 * 24 * time.Hour // for a project that no longer exists
)

// Files returns the results of earlier runs by their local paths. Some may have been edited or removed since. A record
// that cannot be read counts as empty, so a job must pass [PlacedList.Check] first.
func (l PlacedList) Files() map[string]PlacedFile {
	list := l.records()
	if len(list) == 0 {
		return nil
	}

	// A run that started in a directory above or below this one may have had another project directory.
	dir := l.project()
	files := ownFiles(list, dir)
	for _, r := range list {
		if r.dir == dir || !r.overlaps(dir) {
			continue
		}
		for path, f := range r.files(r.dir) {
			_, known := files[path]
			if in(dir, path) && (!known || f.IsAt(path)) {
				files[path] = f
			}
		}
	}
	return files
}

// Check returns an error if a newer release has recorded results of the project. Without that record, a job would trust
// the code that a sandboxed job has written.
func (l PlacedList) Check() error { return l.checkVersions(l.records()) }

func (l PlacedList) checkVersions(list []placedRecord) error {
	for _, r := range list {
		if r.newer == nil {
			continue
		}
		dir := l.project()
		wasMoved := r.inode != 0 && r.inode == InodeOf(dir)
		if r.overlaps(dir) || wasMoved {
			return fmt.Errorf("list the results in this project: %w", r.newer)
		}
	}
	return nil
}

// Add records results durably, and forgets those that no longer exist. The keys of files are local paths. Several
// processes may call Add at once.
func (l PlacedList) Add(files map[string]PlacedFile) error {
	if l.Store == "" || len(files) == 0 {
		return nil
	}
	if err := os.MkdirAll(l.Store, 0o700); err != nil {
		return err
	}

	dir := l.project()
	name := filepath.Join(l.Store, fmt.Sprintf("%.16x", sha256.Sum256([]byte(dir))))
	ctx, cancel := context.WithTimeout(context.Background(), recordLockWait)
	defer cancel()
	lock, err := filelock.WaitPath(ctx, name+".lock", filelock.Exclusive)
	if err != nil {
		return fmt.Errorf("lock %s.lock: %w", name, err)
	}
	defer filelock.Remove(lock) //nolint:errcheck // the next call can use a lock file that remains

	list := l.records()
	if err := l.checkVersions(list); err != nil {
		return err
	}

	old := ownFiles(list, dir)
	all := maps.Clone(old)
	for path, f := range files {
		was, known := old[path]
		if known && was.Type == f.Type {
			f.Guarded = was.Guarded
		} else if !f.Type.IsDir() {
			isSensitive := settings.MatchString(filepath.Base(path)) || secretName.MatchString(slashed(dir, path))
			f.Guarded = isSensitive || f.Type == fs.ModeSymlink || !in(dir, path)
		}
		all[path] = f
	}
	isRecorded := slices.ContainsFunc(list, func(r placedRecord) bool { return r.dir == dir })
	if isRecorded && maps.Equal(all, old) {
		return nil
	}

	relative := make(map[string]PlacedFile, len(all))
	for path, f := range all {
		_, isNew := files[path]
		name := slashed(dir, path) // empty for another drive of Windows
		if name != "" && (isNew || exists(path)) {
			relative[name] = f
		}
	}
	var b bytes.Buffer
	enc := gob.NewEncoder(&b)
	if err := errors.Join(enc.Encode(dir), enc.Encode(InodeOf(dir)), enc.Encode(relative)); err != nil {
		return err
	}

	for _, r := range list {
		r.removeIfExpired()
	}
	return disk.WriteFile(name+recordSuffix, stored.Mark(b.Bytes(), stored.Placed), 0o600)
}

// AddOutput records an output directory, so that a scan finds it even in an ignored directory. It does nothing for a
// directory outside the project.
func (l PlacedList) AddOutput(dir string) error {
	dir = Real(dir)
	if l.Store == "" || !in(l.project(), dir) {
		return nil
	}
	return l.Add(map[string]PlacedFile{dir: {Type: fs.ModeDir}})
}

// project returns the directory under which results are recorded. Unlike Root, it does not depend on the command.
func (l PlacedList) project() string { return BoundaryOf(l.Start, "").Dir }

// A placedRecord is the file of one project in a [PlacedList]. It holds three gob values: the project's path, the inode
// number of that directory, and the results by their relative paths. Every format must begin with the first two.
type placedRecord struct {
	file  string
	dir   string
	inode uint64
	newer error // set if a newer release has written the file
}

// overlaps reports whether the record may list files of the project at dir.
func (r placedRecord) overlaps(dir string) bool {
	return in(r.dir, dir) || (in(dir, r.dir) && !isShared(dir))
}

// records returns the records of all projects.
func (l PlacedList) records() (list []placedRecord) {
	entries, _ := os.ReadDir(l.Store) // the directory does not exist before the first result
	for _, d := range entries {
		r := placedRecord{file: filepath.Join(l.Store, d.Name())}
		if filepath.Ext(r.file) == recordSuffix && r.readHead() == nil {
			list = append(list, r)
		}
	}
	return list
}

// ownFiles returns the results in the record of the project at dir. A project that was moved is recognized by its inode
// number.
func ownFiles(list []placedRecord, dir string) map[string]PlacedFile {
	if i := slices.IndexFunc(list, func(r placedRecord) bool { return r.dir == dir }); i >= 0 {
		return list[i].files(dir)
	}

	files := make(map[string]PlacedFile)
	inode := InodeOf(dir)
	for _, r := range list {
		if inode != 0 && r.inode == inode && InodeOf(r.dir) != inode {
			maps.Copy(files, r.files(dir))
		}
	}
	return files
}

// files returns the record's results for a project that is now at dir. If either its path or its inode number has
// changed, it may be another project, so only unchanged files count.
func (r placedRecord) files(dir string) map[string]PlacedFile {
	relative := r.readFiles()
	isSameProject := dir == r.dir && InodeOf(dir) == r.inode
	files := make(map[string]PlacedFile, len(relative))
	for name, f := range relative {
		path := filepath.Join(dir, filepath.FromSlash(name))
		if isSameProject || f.IsAt(path) {
			f.Lapsed = f.Guarded && !f.IsAt(path)
			files[path] = f
		}
	}
	return files
}

// readHead fills in the record from its file.
func (r *placedRecord) readHead() error {
	f, err := os.Open(r.file)
	if err != nil {
		return err
	}
	defer f.Close()

	if _, err := disk.MarkedVersion(f, stored.Placed); errors.Is(err, stored.ErrNewer) {
		r.newer = err
	}
	return decodeAll(gob.NewDecoder(f), []any{&r.dir, &r.inode})
}

// readFiles returns the results by their relative paths. After an error it returns nil. The files then count as
// ignored, and are reported as such.
func (r placedRecord) readFiles() (relative map[string]PlacedFile) {
	f, _, err := disk.OpenMarked(r.file, stored.Placed)
	if err != nil {
		return nil
	}
	defer f.Close()

	if decodeAll(gob.NewDecoder(f), []any{new(string), new(uint64), &relative}) != nil {
		return nil
	}
	return relative
}

// removeIfExpired removes an old record whose project no longer exists.
func (r placedRecord) removeIfExpired() {
	info, err := os.Stat(r.file)
	if err == nil && time.Since(info.ModTime()) > recordRetention && !exists(r.dir) {
		os.Remove(r.file)
	}
}

// InodeOf returns the inode number of a directory, or 0 if it is unknown.
func InodeOf(dir string) uint64 {
	info, err := os.Stat(dir)
	if err != nil {
		return 0
	}
	inode, _ := disk.ChangeStamp(info)
	return inode
}
