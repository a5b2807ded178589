package inplace

import (
	"encoding/gob"
	"os"
	"path/filepath"
	"time"
)

// previewLogName is the file in a run's state directory that lists the files that its [Preview] has
// created in the project. If the launcher is killed, the next launcher removes these files. Otherwise it
// would mistake them for the user's edits, and store the results next to them.
const previewLogName = "preview.gob"

// A previewRecord is the state of one file that a [Preview] has placed in the project. Later records of a
// path replace earlier ones.
type previewRecord struct {
	Path     string
	Replaced string
	Size     int64 // size of the preview's file in bytes; -1 means the preview has no file at Path
	Modified time.Time
}

// previewLog appends to the previewLogName file. Its errors are ignored, since it only serves a later
// launcher.
type previewLog struct {
	file    *os.File
	encoder *gob.Encoder
	records int
}

// log records the state of a file that the preview has placed. It rewrites the log when most records are
// out of date.
func (v *Preview) log(path string) {
	l := &v.written
	if l.file != nil && l.records < 4*len(v.shown)+1000 {
		l.add(path, v.shown[path])
		return
	}
	name := filepath.Join(v.run.state, previewLogName)
	f, err := os.OpenFile(name+".part", os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return
	}
	l.file.Close() // closing a nil file is harmless
	*l = previewLog{file: f, encoder: gob.NewEncoder(f)}
	for path, s := range v.shown {
		l.add(path, s)
	}
	os.Rename(name+".part", name) //nolint:errcheck // see previewLog
}

func (l *previewLog) add(path string, s *shown) {
	r := previewRecord{Path: path, Replaced: s.replaced, Size: -1}
	if s.info != nil {
		r.Size, r.Modified = s.info.Size(), s.info.ModTime()
	}
	l.records++
	l.encoder.Encode(r) //nolint:errcheck // see previewLog
}

// undoPreview removes the files that the preview of a killed launcher has left in the project, unless
// they were edited, and restores the files that they had replaced. The argument state is that launcher's
// state directory.
func (r *Run) undoPreview(state string) {
	name := filepath.Join(state, previewLogName)
	f, err := os.Open(name)
	if err != nil {
		return
	}

	last := make(map[string]previewRecord)
	for d := gob.NewDecoder(f); ; {
		var record previewRecord
		if d.Decode(&record) != nil { // the last record may be truncated
			break
		}
		last[record.Path] = record
	}
	f.Close()

	v := r.Preview()
	for path, record := range last {
		info, err := os.Lstat(path)
		if err != nil || info.Size() != record.Size || !info.ModTime().Equal(record.Modified) {
			continue
		}
		v.hide(path, &shown{info: info, replaced: record.Replaced})
		v.notEdited(path)
	}

	os.Remove(name)
}
