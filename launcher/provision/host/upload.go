package host

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
)

// An installation copies the pilot binary into the session's directory on a host.
type installation struct {
	host   *Host
	binary *binary.Binary
	keep   bool // copy the binary next to the session's directory instead, so that later runs can use it
}

// download makes the host fetch the binary from its hub, and verify its digest.
func (i installation) download(ctx context.Context) error {
	ctx, cancel := timing.WithTimeout(ctx, downloadTimeout)
	defer cancel()
	hub := i.host.Hub
	return i.install(ctx, "hub", strings.NewReader(fmt.Sprintf("%s\n%s\n%s\n", strings.Join(hub.Hubs, " "), hub.Name, i.binary.Digest)))
}

// upload sends the binary over the login. It reports the bytes sent by calling sent.
func (i installation) upload(ctx context.Context, compress bool, sent func(int)) error {
	file, err := i.binary.Open()
	if err != nil {
		return err
	}
	defer file.Close()

	data := io.Reader(file)
	size := i.binary.Size
	mode := "raw"
	if compress {
		packed, err := i.binary.Gzip()
		if err != nil {
			return err
		}
		data = bytes.NewReader(packed)
		size = int64(len(packed))
		mode = "gzip"
	}

	ctx, cancel := timing.WithTimeout(ctx, max(uploadTimeout, i.host.Gat.Timeout()))
	defer cancel()
	step := progress.Start(ctx, "uploading the pilot to "+i.host.Name, size)
	defer step.End()
	return i.install(ctx, mode, &countingReader{io.TeeReader(data, step), sent})
}

// install runs the upload script in the given mode, and sets the host's pilot.
func (i installation) install(ctx context.Context, mode string, stdin io.Reader) error {
	h := i.host
	pilot := SessionPilot(h.Dir())
	if i.keep {
		pilot = cachedPilot(h.Dir(), "pilot-"+i.binary.Digest)
	}

	out, err := h.RunIn(ctx, pilot.Dir, UploadScript, stdin, pilot.file, mode, strconv.FormatInt(i.binary.Size, 10))
	if err != nil {
		return uploadError(h.Name, err)
	}
	if strings.TrimSpace(string(out)) != "ok" {
		return gat.SiteErrorf(h.Name, "upload the pilot: unexpected output %q", firstLine(out))
	}

	h.SetPilot(pilot)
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
