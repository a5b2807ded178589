package provenance

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	// maxRead is the total size in bytes of the files that are read for the record. A run otherwise reads a large file
	// only when that has changed.
	maxRead = 256 << 20
	// maxListed limits the lists of files in run.json.
	maxListed = 10_000
)

// A file is a regular file or symbolic link that a run has sent.
type file struct {
	*staging.Entry
	local   string  // its path on this machine; empty for piped input
	content *reader // nil if the file is not read
}

func (f *file) isLink() bool { return f.File.Mode&wire.ModeLink != 0 }

// listFiles returns the user's files in a set. The smallest can be read, up to [maxRead]. Piped says whether standard
// input comes from a pipe.
func listFiles(built *staging.Built, piped bool) ([]*file, error) {
	entries, err := built.Entries()
	if err != nil {
		return nil, err
	}

	var files []*file
	next := 0
	for local, kind := range built.Sources() {
		f := &file{Entry: &entries[next], local: local}
		next++
		name := f.File.Path
		if name == inputs.StdinName && piped {
			f.local = ""
		}
		isAdded := (inputs.IsInternal(name) && name != inputs.StdinName) || inputs.IsGit(name)
		if kind != fs.ModeDir && !isAdded {
			files = append(files, f)
		}
	}

	content := &reader{set: built.Set}
	room := int64(maxRead)
	for _, f := range slices.SortedStableFunc(slices.Values(files), func(a, b *file) int { return cmp.Compare(a.File.Size, b.File.Size) }) {
		room -= f.File.Size
		if room >= 0 {
			f.content = content
		}
	}
	return files, nil
}

// A reader reads the files of a set. It keeps the last chunk, which neighbouring small files may share.
type reader struct {
	set    *staging.Set
	digest wire.Digest
	chunk  []byte
}

// writeTo writes the content of a regular file as it was sent.
func (f *file) writeTo(w io.Writer) (err error) {
	r := f.content
	for _, c := range f.File.Chunks {
		if c.IsHole() {
			r.digest = c.Digest
			r.chunk = make([]byte, c.Size)
		} else if c.Digest != r.digest {
			r.digest = wire.Digest{}
			if r.chunk, err = r.set.Blob(context.Background(), c.Digest, r.chunk); err != nil {
				return err
			}
			r.digest = c.Digest
		}

		data := r.chunk
		if f.File.Grouped() {
			data = data[f.File.Offset:][:f.File.Size]
		}
		if _, err := w.Write(data); err != nil {
			return err
		}
	}
	return nil
}

// escaper escapes a name as sha256sum does.
var escaper = strings.NewReplacer(`\`, `\\`, "\n", `\n`, "\r", `\r`)

// digests returns the list for sha256sum, and describes the files that are not in it. Files below root have relative
// paths.
func digests(files []*file, root string) (list []byte, state record.InputsState) {
	state.Root = root
	for _, f := range files {
		if f.isLink() {
			continue
		}
		state.Files++
		state.Bytes += f.File.Size

		name, isBelow := disk.RelInside(root, f.local)
		if !isBelow {
			name = f.local
		}
		name = filepath.ToSlash(name)
		if name == "-" { // sha256sum would read its standard input
			name = "./-"
		}

		sum := sha256.New()
		isRead := f.content != nil && f.writeTo(sum) == nil
		other := record.OtherInput{Path: cmp.Or(name, "-"), Bytes: f.File.Size, Modified: time.Unix(0, f.Modified).UTC()}
		switch {
		case isRead && f.local != "":
			escaped := escaper.Replace(name)
			if escaped != name {
				list = append(list, '\\')
			}
			list = fmt.Appendf(list, "%x  %s\n", sum.Sum(nil), escaped)
		case len(state.Other) == maxListed:
			state.MoreOther++
		case isRead:
			other.Digest = fmt.Sprintf("sha256:%x", sum.Sum(nil))
			state.Other = append(state.Other, other)
		default:
			other.Digest = chunksDigest(&f.File)
			state.Other = append(state.Other, other)
		}
	}
	return list, state
}

// chunksDigest returns a digest of a file's content that needs no reading.
func chunksDigest(f *wire.File) string {
	h := blake3.New()
	fmt.Fprintln(h, f.Size, f.Offset)
	for _, c := range f.Chunks {
		fmt.Fprintf(h, "%d %x\n", c.Size, c.Digest[:])
	}
	return fmt.Sprintf("zorilla:%x", h.Sum(nil))
}

// remoteInputs describes the inputs that are at sites, and those that are URLs. It omits the login and the query of a
// URL, which may be secret.
func remoteInputs(job *workload.Job) (remote []record.OtherInput) {
	for _, f := range job.SiteFiles {
		in := record.OtherInput{Path: f.Path.String(), Modified: f.ModTime.UTC()}
		if !f.IsDir {
			in.Bytes = f.Size
		}
		remote = append(remote, in)
	}

	for _, in := range job.Request.Spec.Inputs {
		if in.SHA256 != "" {
			address, _, _ := strings.Cut(tool.Redact(in.Src), "?")
			remote = append(remote, record.OtherInput{Path: address, Digest: "sha256:" + in.SHA256})
		}
	}
	return remote
}
