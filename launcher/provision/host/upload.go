package host

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"path"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// PilotBinary is a pilot for one platform.
type PilotBinary struct {
	Raw    []byte
	Digest string // SHA-256, hexadecimal
	Gzip   func() ([]byte, error)
}

// Put brings the pilot binary to the host: into the session's directory, or
// beside it when the site keeps it. It counts the bytes sent.
func (h *Host) Put(ctx context.Context, session wire.SessionID, lease time.Duration, b PilotBinary, keep bool, sent func(int)) error {
	dir, name := h.SessionDir(session), "zorilla-pilot"
	if keep {
		dir, name = h.Base, "pilot-"+b.Digest
	}
	data, mode, err := b.Raw, "raw", error(nil)
	if h.Gzip {
		mode = "gzip"
		if data, err = b.Gzip(); err != nil {
			return err
		}
	}
	ctx, cancel := context.WithTimeout(ctx, uploadTimeout)
	defer cancel()
	out, err := h.Script(ctx, UploadScript, &countingReader{bytes.NewReader(data), sent},
		dir, name, mode, strconv.Itoa(len(b.Raw)), h.SessionDir(session), seconds(lease), h.Beside)
	if err != nil {
		return uploadError(h.Name, err)
	}
	if strings.TrimSpace(string(out)) != "ok" {
		return fmt.Errorf("site %s: upload the pilot: unexpected answer %q", h.Name, firstLine(out))
	}
	h.Binary = path.Join(dir, name)
	return nil
}

// uploadError says why the binary did not arrive. The host's own words end in
// what the system said.
func uploadError(site string, err error) error {
	text := err.Error()
	for _, full := range []string{"No space left", "quota exceeded", "bytes arrived"} {
		if strings.Contains(text, full) {
			return &gat.Error{Class: gat.Permanent, Op: "upload the pilot", Site: site, Err: err, Hint: ScratchHint}
		}
	}
	return fmt.Errorf("site %s: upload the pilot: %w", site, err)
}

// Equipped reports whether the session's directory and the pilot binary are
// still there.
func (h *Host) Equipped(ctx context.Context, session wire.SessionID) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	out, err := h.Script(ctx, `[ -d "$1" ] && [ -x "$2" ] && echo there; echo end`, nil, h.SessionDir(session), h.Binary)
	if err != nil {
		return false, fmt.Errorf("site %s: look at the host: %w", h.Name, err)
	}
	if !strings.HasSuffix(string(out), "end\n") {
		return false, fmt.Errorf("site %s: look at the host: unexpected answer %q", h.Name, firstLine(out))
	}
	return strings.HasPrefix(string(out), "there"), nil
}

// countingReader tells how much was read.
type countingReader struct {
	r    io.Reader
	read func(int)
}

func (c *countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	c.read(n)
	return n, err
}
