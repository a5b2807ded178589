package sweep

import (
	"bytes"
	"encoding/csv"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// ownRecordName returns the path in the output directory of the table that lists the own files of a run's tasks. A
// row of a task names the run whose table applies to it. The table exists even if it has no rows, unless the sweep's
// values cannot name files.
func ownRecordName(run string) string {
	return filepath.Join(record.RecordsDir, run, record.TaskInputsName)
}

// ownColumns are the columns of that table. The stamp covers all files of a value; see [stampOf].
var ownColumns = []string{"value", "file", "bytes", "modified", "digest", "stamp"}

// An ownRecord writes the table of a run's own files. It is safe for concurrent use.
type ownRecord struct {
	out *record.Out
	run string

	mu      sync.Mutex
	pending bytes.Buffer    // rows that are not in the file yet
	listed  map[string]bool // the values that have rows
	exists  bool            // the file has been written
}

// add adds the rows for the files that a value names, unless it has some. Entries are those files as the tasks get them.
func (r *ownRecord) add(value string, c *inputs.OwnCopy, entries []staging.Entry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isNew(value) {
		return
	}

	stamp := stampText(c.Stamp)
	var rows [][]string
	for _, e := range entries {
		if e.File.Mode&wire.ModeDir == 0 {
			modified := time.Unix(0, e.Modified).UTC().Format(time.RFC3339Nano)
			rows = append(rows, []string{value, localName(value, c, e), strconv.FormatInt(e.File.Size, 10), modified, contentDigest(e.File), stamp})
		}
	}
	if rows == nil { // an empty directory
		rows = [][]string{{value, "", "", "", "", stamp}}
	}
	csv.NewWriter(&r.pending).WriteAll(rows) //nolint:errcheck // it writes to memory
}

// addAtSite adds the rows for a value that names a file at a site, unless it has some. Such a file has no digest.
func (r *ownRecord) addAtSite(value string, v workload.SiteValue) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.isNew(value) {
		return
	}

	var rows [][]string
	for _, f := range append([]sitefiles.File{v.File}, v.Indexes...) {
		rows = append(rows, []string{value, f.String(), strconv.FormatInt(f.Size, 10), f.ModTime.UTC().Format(time.RFC3339Nano), "", siteStamp(v)})
	}
	csv.NewWriter(&r.pending).WriteAll(rows) //nolint:errcheck // it writes to memory
}

// inherit adds the rows of an earlier run, whose files this run uses.
func (r *ownRecord) inherit(run string) error {
	versions, err := readOwnRecord(r.out.Path, run)
	if versions == nil {
		return err
	}
	table, err := r.out.Root.ReadFile(ownRecordName(run))
	if err != nil {
		return err
	}

	r.mu.Lock()
	defer r.mu.Unlock()
	_, rows, _ := bytes.Cut(table, []byte("\n"))
	r.pending.Write(rows)
	for value := range versions {
		r.isNew(value)
	}
	return nil
}

// isNew reports whether a value has no rows yet, and notes that it gets some. r.mu must be held.
func (r *ownRecord) isNew(value string) bool {
	if r.listed[value] {
		return false
	}
	if r.listed == nil {
		r.listed = make(map[string]bool)
	}
	r.listed[value] = true
	return true
}

// flush appends the added rows to the file, and syncs them. After an error, the next call tries again.
func (r *ownRecord) flush() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	hasRows := r.pending.Len() > 0
	if r.exists && !hasRows {
		return nil
	}

	name := ownRecordName(r.run)
	if err := r.out.Umask.MkdirAll(r.out.Root, filepath.Dir(name), 0o777); err != nil {
		return err
	}
	f, err := r.out.Umask.OpenFile(r.out.Root, name, os.O_WRONLY|os.O_APPEND, 0o666)
	if err != nil {
		return err
	}
	defer f.Close()

	size, err := f.Seek(0, io.SeekEnd)
	if err == nil && size == 0 {
		err = csv.NewWriter(f).WriteAll([][]string{ownColumns})
	}
	if err == nil {
		_, err = r.pending.WriteTo(f)
	}
	if err == nil && hasRows {
		err = r.out.SyncFile(name)
	}
	if err == nil {
		r.pending = bytes.Buffer{}
		r.exists = true
	}
	return err
}

// localName returns the path by which the user knows one of the files that a value names.
func localName(value string, c *inputs.OwnCopy, e staging.Entry) string {
	rel, _ := filepath.Rel(c.Inputs[0].Dst, e.File.Path) // both are relative to the task's directory
	return filepath.ToSlash(filepath.Join(value, rel))
}

// An ownVersion describes the files that a value named in some run.
type ownVersion struct {
	stamp string
	files []ownDigest
}

type ownDigest struct{ name, digest string }

// readOwnRecord returns the table of a run in the output directory out, by value. It returns nil if the table is
// missing or damaged. A value that the table lacks has named no file.
func readOwnRecord(out, run string) (map[string]*ownVersion, error) {
	if wire.SessionID(run).Validate() != nil {
		return nil, nil
	}
	f, err := os.Open(filepath.Join(out, ownRecordName(run)))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()

	var versions map[string]*ownVersion
	rows := csv.NewReader(f)
	rows.ReuseRecord = true
	rows.FieldsPerRecord = len(ownColumns)
	for {
		row, err := rows.Read()
		if _, isDamaged := errors.AsType[*csv.ParseError](err); isDamaged {
			return nil, nil
		}
		if errors.Is(err, io.EOF) {
			return versions, nil
		}
		if err != nil {
			return nil, err
		}

		value := row[0]
		name := row[1]
		digest := row[4]
		stamp := row[5]
		if versions == nil { // the header
			versions = make(map[string]*ownVersion)
			continue
		}
		if versions[value] == nil {
			versions[value] = &ownVersion{stamp: stamp}
		}
		// If a launcher that took the run over has read other files, the older ones count, so that no change is missed.
		if v := versions[value]; v.stamp == stamp && name != "" {
			v.files = append(v.files, ownDigest{name, digest})
		}
	}
}
