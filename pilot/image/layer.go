package image

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"path"
	"strings"

	"github.com/klauspost/compress/zstd"

	"github.com/zorilla-grid/zorilla/staging/unpack"
)

// Unpack writes the image's root file system into the empty directory dir, and verifies the digests of the
// layers. It stops when fewer than minFree bytes are free on the disk. After an error, the caller must remove dir.
// For a SIF file, Unpack also fills in img.Config.
func (img *Image) Unpack(dir string, minFree int64) error {
	t, err := openTree(dir, unpack.NewBudget(dir, img.size, minFree))
	if err != nil {
		return err
	}
	defer t.Close()
	if img.partition != nil {
		if err := img.unpackSIF(t); err != nil {
			return err
		}
	}
	for i, layer := range img.Layers {
		if err := layer.apply(t); err != nil {
			return fmt.Errorf("layer %d of %d (%.19s): %w", i+1, len(img.Layers), printable(layer.DiffID), err)
		}
	}
	return t.finish()
}

// apply applies the layer's changes to t.
func (l Layer) apply(t *tree) error {
	if l.DiffID == "" {
		return corruptf("the configuration has no digest for the layer")
	}

	var packed io.Reader = io.NewSectionReader(l.Content, 0, l.Content.Size())
	if l.Digest != l.DiffID {
		packed = Verify(packed, l.Digest)
	}
	plain, err := decompress(compressionOf(l.Content), packed)
	if err != nil {
		return err
	}
	defer plain.Close()
	stream := Verify(t.budget.Reader(plain), l.DiffID)

	t.beginLayer()
	members := tar.NewReader(stream)
	for {
		h, err := members.Next()
		if err == io.EOF {
			_, err = io.Copy(io.Discard, stream) // the digests include the padding
			return err
		}
		if errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) {
			return corruptf("%v", err)
		}
		if err != nil {
			return err
		}
		if err := applyMember(t, h, members); err != nil {
			return fmt.Errorf("%.200q: %w", h.Name, err)
		}
	}
}

// Names with which a layer removes files of the lower layers.
const (
	whiteoutPrefix = ".wh."
	opaqueWhiteout = ".wh..wh..opq" // removes everything in its directory
	aufsPrefix     = ".wh..wh."     // starts the names of other metadata of AUFS
)

// applyMember applies one member of a layer to t.
func applyMember(t *tree, h *tar.Header, content io.Reader) error {
	if h.Typeflag == tar.TypeXGlobalHeader {
		return nil
	}

	name, err := cleanPath(h.Name)
	if err != nil {
		return err
	}

	dir := path.Dir(name)
	base := path.Base(name)
	removed, isWhiteout := strings.CutPrefix(base, whiteoutPrefix)
	namesNoFile := removed == "" || removed == "." || removed == ".."
	switch {
	case base == opaqueWhiteout:
		return t.whiteout(dir, "")
	case strings.HasPrefix(base, aufsPrefix):
		return nil
	case isWhiteout && namesNoFile:
		return fmt.Errorf("%w: the whiteout names no file", ErrUnsafe)
	case isWhiteout:
		return t.whiteout(dir, removed)
	}

	e := entry{name: name, mode: h.Mode, time: h.ModTime}
	switch h.Typeflag {
	case tar.TypeDir:
		return t.addDir(e)
	case tar.TypeSymlink:
		return t.addSymlink(e, h.Linkname)
	case tar.TypeLink:
		target, err := cleanPath(h.Linkname)
		if err != nil {
			return fmt.Errorf("hard link to %.200q: %w", h.Linkname, err)
		}
		return t.addLink(e, target)
	case tar.TypeChar, tar.TypeBlock, tar.TypeFifo:
		return t.omit(e)
	case tar.TypeReg, tar.TypeCont, tar.TypeGNUSparse:
		before := t.budget.Bytes()
		if err := t.budget.Check(h.Size); err != nil {
			return err
		}
		if err := t.addFile(e, content); errors.Is(err, io.ErrUnexpectedEOF) {
			return corruptf("the layer ends inside this file")
		} else if err != nil {
			return err
		}
		holes := h.Size - (t.budget.Bytes() - before) // the holes of a sparse file are not in the stream
		return t.budget.AddBytes(max(holes, 0))
	}
	return corruptf("unknown file type %q", h.Typeflag)
}

// cleanPath returns the path of a layer's member relative to the root, which is ".".
func cleanPath(name string) (string, error) {
	name = path.Clean(strings.TrimLeft(name, "/"))
	if name == ".." || strings.HasPrefix(name, "../") {
		return "", fmt.Errorf("%w: the path leads out of the image", ErrUnsafe)
	}
	if len(name) > maxPath {
		return "", errLongPath
	}
	return name, nil
}

type compression int

const (
	uncompressed compression = iota
	gzipped
	zstandard
)

func compressionOf(r io.ReaderAt) compression {
	switch {
	case hasMagic(r, 0, "\x1f\x8b\x08"):
		return gzipped
	case hasMagic(r, 0, "\x28\xb5\x2f\xfd"):
		return zstandard
	}
	return uncompressed
}

// maxZstdWindow limits the memory in bytes that a zstd stream may require.
const maxZstdWindow = 128 << 20

// decompress returns the uncompressed content of r. The errors of a decoder match [ErrCorrupt].
func decompress(c compression, r io.Reader) (io.ReadCloser, error) {
	r = bufio.NewReaderSize(r, 256<<10)
	switch c {
	case gzipped:
		z, err := gzip.NewReader(r)
		if err != nil {
			return nil, corruptf("%v", err)
		}
		return decoder{z}, nil
	case zstandard:
		z, err := zstd.NewReader(r, zstd.WithDecoderMaxWindow(maxZstdWindow), zstd.WithDecoderConcurrency(1))
		if err != nil {
			return nil, err
		}
		return decoder{z.IOReadCloser()}, nil
	}
	return io.NopCloser(r), nil
}

type decoder struct{ io.ReadCloser }

func (d decoder) Read(p []byte) (int, error) {
	n, err := d.ReadCloser.Read(p)
	if err != nil && err != io.EOF && !errors.Is(err, ErrCorrupt) {
		err = corruptf("%v", err)
	}
	return n, err
}
