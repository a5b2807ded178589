package migrate

import (
	"bytes"
	"crypto/sha256"
	"encoding/csv"
	"encoding/gob"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// InPlaceFile had the history of a sweep with --out . up to beb37ffa2. It is obsolete once the result of [InPlace] is
// stored.
const InPlaceFile = ".inplace-history"

// A gobHistory is the content of [InPlaceFile]. Its local paths are absolute.
type gobHistory struct {
	Placed    map[string]gobPlaced
	Moved     map[string]string
	Dirs      map[string]bool
	Removed   map[string]bool
	Edits     map[string][]byte
	Originals map[string]original // b0f60f71 lacks this field
	Out       string
}

type gobPlaced struct {
	Done     string
	Size     int64
	Modified time.Time
	WasUsers bool
	Edited   bool
}

// An inPlaceHistory is version 1 of runs/in-place.json.
type inPlaceHistory struct {
	V         int                   `json:"v"`
	Placed    map[string]placedFile `json:"placed"`
	Moved     map[string]string     `json:"moved"`
	Dirs      map[string]bool       `json:"dirs"`
	Removed   map[string]bool       `json:"removed"`
	Edits     map[string][]byte     `json:"edits"`
	Originals map[string]original   `json:"originals"`
}

type placedFile struct {
	Done     string `json:"done,omitempty"`
	Size     int64  `json:"size"`
	Modified int64  `json:"modified"`
	Digest   []byte `json:"digest,omitempty"`
	WasUsers bool   `json:"was_users,omitempty"`
	Edited   bool   `json:"edited,omitempty"`
}

type original struct {
	Backup  string   `json:"backup,omitempty"`
	Results [][]byte `json:"results,omitempty"`
	Unknown bool     `json:"unknown,omitempty"`
}

// InPlace returns runs/in-place.json for the sweep in an output directory, whose path must have no links. The error
// matches [fs.ErrNotExist] if the directory has no earlier history.
func InPlace(out string) ([]byte, error) {
	data, err := readOld(out, InPlaceFile)
	if err != nil {
		return nil, err
	}

	var old gobHistory
	err = gob.NewDecoder(bytes.NewReader(data)).Decode(&old)
	if err == nil && !filepath.IsAbs(old.Out) {
		err = errors.New("it was written on another operating system")
	}
	if err != nil {
		err = fmt.Errorf("an earlier version of zorilla wrote %s, which cannot be read: %w", filepath.Join(out, InPlaceFile), err)
		return nil, hint.Errorf(err, "restore the original inputs, and start the sweep again with zorilla run")
	}

	relative := func(file string) string {
		if rel, err := filepath.Rel(old.Out, file); err == nil {
			file = rel
		}
		return filepath.ToSlash(file) // it stays absolute on another drive of Windows
	}
	h := inPlaceHistory{
		V:         1,
		Placed:    make(map[string]placedFile),
		Moved:     make(map[string]string),
		Dirs:      mapKeys(old.Dirs, relative),
		Removed:   mapKeys(old.Removed, relative),
		Edits:     mapKeys(old.Edits, relative),
		Originals: mapKeys(old.Originals, relative),
	}
	for name, file := range old.Moved {
		h.Moved[name] = relative(file)
	}
	for file, p := range old.Placed {
		at := relative(file)
		h.Placed[at] = placedFile{Done: p.Done, Size: p.Size, Modified: p.Modified.UnixNano(), Digest: h.Edits[at], WasUsers: p.WasUsers, Edited: p.Edited}
	}

	// Decoding fails if the stored type has none of the fields.
	lacksOriginals := gob.NewDecoder(bytes.NewReader(data)).Decode(&struct{ Originals map[string]original }{}) != nil
	if lacksOriginals {
		h.findOriginals(out)
	}
	return format.MarshalJSON(h)
}

func mapKeys[V any](m map[string]V, f func(string) string) map[string]V {
	mapped := make(map[string]V, len(m))
	for key, v := range m {
		mapped[f(key)] = v
	}
	return mapped
}

// findOriginals adds the inputs that the tasks of b0f60f71 may have replaced. That release moved such an input to
// replaced/, but did the same with the results of its own earlier runs, and sent the results to repeated tasks.
func (h *inPlaceHistory) findOriginals(out string) {
	first := readFirstRun(out)
	names := make(map[string]string) // the name of each result in its task's directory
	for name, at := range h.Moved {
		_, names[at], _ = strings.Cut(name, "/")
	}

	for at, placed := range h.Placed {
		file := filepath.FromSlash(at)
		if !filepath.IsAbs(file) {
			file = filepath.Join(out, file)
		}
		backup := path.Join("replaced", names[at])
		backupFile := filepath.Join(out, filepath.FromSlash(backup))
		hasBackup := isRegular(backupFile)

		isUnexplained := hasBackup && (first.isOnly || first.shared == nil)
		wasUsers := placed.WasUsers || h.Edits[at] != nil
		mayBeInput := wasUsers || first.shared[names[at]] || isUnexplained
		if !mayBeInput || placed.Edited || !isRegular(file) {
			continue
		}

		info, err := os.Lstat(file)
		digest := digestOf(file, blake3.New())
		isResult := err == nil && info.Size() == placed.Size && info.ModTime().UnixNano() == placed.Modified
		mayBeResult := err == nil && info.Size() == placed.Size
		if placed.Digest != nil {
			isResult = bytes.Equal(digest, placed.Digest)
			mayBeResult = isResult
		}

		switch {
		case !mayBeResult, first.hasSent(file, file): // the user's version is in place
			h.Originals[at] = original{}
		case isResult && hasBackup && (first.isOnly || first.hasSent(backupFile, file)):
			h.Originals[at] = original{Backup: backup, Results: [][]byte{digest}}
		default:
			h.Originals[at] = original{Unknown: true, Results: [][]byte{digest}}
		}
	}
}

// A firstRun describes the inputs of the oldest run of a sweep.
type firstRun struct {
	isOnly bool
	shared map[string]bool // the files that all tasks got, by their names in a task's directory; nil if unknown
	sums   map[string]bool // for some of those, the SHA-256 digest in hexadecimal followed by the base name
}

func readFirstRun(out string) (first firstRun) {
	var dir string
	var started time.Time
	runs, _ := fs.Glob(os.DirFS(out), "runs/*/run.json")
	for _, name := range runs {
		var run struct {
			Started    time.Time `json:"started"`
			EarlierRun string    `json:"earlier_run"`
		}
		data, _ := readOld(out, name)
		isFirst := json.Unmarshal(data, &run) == nil && run.EarlierRun == ""
		if isFirst && (dir == "" || run.Started.Before(started)) {
			dir = path.Dir(name)
			started = run.Started
		}
	}
	if dir == "" {
		return first
	}
	first.isOnly = len(runs) == 1

	data, _ := readOld(out, dir+"/shared-inputs.csv")
	if rows, err := csv.NewReader(bytes.NewReader(data)).ReadAll(); err == nil && len(rows) > 0 && len(rows[0]) > 1 {
		first.shared = make(map[string]bool)
		for _, row := range rows[1:] {
			first.shared[row[1]] = row[1] != ""
		}
	}

	data, _ = readOld(out, dir+"/inputs.sha256")
	first.sums = make(map[string]bool)
	for line := range strings.Lines(string(data)) {
		sum, name, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "  ")
		first.sums[sum+path.Base(name)] = true
	}
	return first
}

// hasSent reports whether a file has the content that the run has sent for an input.
func (f firstRun) hasSent(file, input string) bool {
	digest := digestOf(file, sha256.New())
	return digest != nil && f.sums[hex.EncodeToString(digest)+filepath.Base(input)]
}

func isRegular(file string) bool {
	info, err := os.Lstat(file)
	return err == nil && info.Mode().IsRegular()
}

// digestOf returns the digest of a regular file, or nil if it cannot be read.
func digestOf(file string, h hash.Hash) []byte {
	f, err := disk.OpenRegular(file)
	if err != nil {
		return nil
	}
	defer f.Close()
	if _, err := io.Copy(h, f); err != nil {
		return nil
	}
	return h.Sum(nil)
}
