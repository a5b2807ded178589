package host

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// pilotBinary is a pilot for one platform.
type pilotBinary struct {
	Raw    []byte
	Digest string                 // SHA-256, hexadecimal
	Gzip   func() ([]byte, error) // nil to send the binary uncompressed
}

// upload copies the pilot binary into the session's directory on the host. If keep is set, it copies the
// binary next to that directory instead, so that later runs can use it. It reports the bytes sent by
// calling sent.
func (h *Host) upload(ctx context.Context, session wire.SessionID, lease time.Duration, b pilotBinary, keep bool, sent func(int)) error {
	dir, name := h.SessionDir(session), "zorilla-pilot"
	if keep {
		dir, name = h.Base, "pilot-"+b.Digest
	}
	data, mode, err := b.Raw, "raw", error(nil)
	if h.Gzip && b.Gzip != nil {
		mode = "gzip"
		if data, err = b.Gzip(); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	step := progress.Start(ctx, "uploading the pilot to "+h.Name, int64(len(data)))
	defer step.End()
	out, err := h.Script(ctx, UploadScript, &countingReader{io.TeeReader(bytes.NewReader(data), step), sent},
		dir, name, mode, strconv.Itoa(len(b.Raw)), h.SessionDir(session), seconds(lease), h.Beside)
	if err != nil {
		return uploadError(h.Name, err)
	}
	if strings.TrimSpace(string(out)) != "ok" {
		return gat.SiteErrorf(h.Name, "upload the pilot: unexpected output %q", firstLine(out))
	}
	h.Binary = path.Join(dir, name)
	return nil
}

// exitDiskFull is the exit status of the upload script when the binary does not fit.
const exitDiskFull = 28

// uploadError returns the error of a failed upload, with a hint if the disk is full.
func uploadError(site string, err error) error {
	if e, ok := errors.AsType[*scriptError](err); ok && e.status == exitDiskFull {
		return &gat.Error{Class: gat.Permanent, Op: "upload the pilot", Site: site, Err: err, Hint: ScratchHint}
	}
	return gat.SiteErrorf(site, "upload the pilot: %w", err)
}

// EquippedScript prints "there" if the directory $1 and the program $2 exist, and then "end".
const EquippedScript = `[ -d "$1" ] && [ -x "$2" ] && echo there; echo end`

// Equipped reports whether the session's directory and the pilot binary still exist.
func (h *Host) Equipped(ctx context.Context, session wire.SessionID) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	out, err := h.Script(ctx, EquippedScript, nil, h.SessionDir(session), h.Binary)
	if err != nil {
		return false, gat.SiteErrorf(h.Name, "check for the run's files: %w", err)
	}
	if !strings.HasSuffix(string(out), "end\n") {
		return false, gat.SiteErrorf(h.Name, "check for the run's files: unexpected output %q", firstLine(out))
	}
	return strings.HasPrefix(string(out), "there"), nil
}

// countingReader calls read with the byte count of each Read.
type countingReader struct {
	r    io.Reader
	read func(int)
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.read(n)
	return n, err
}
