package packages

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/image"
)

// A fileImage is a container image on this machine: an archive, an OCI layout or a SIF file.
type fileImage struct{ imageBase }

// identify implements [source].
func (s fileImage) identify(w io.Writer) error {
	fmt.Fprintln(w, s.Tag)
	for _, index := range []string{image.ManifestName, "index.json"} { // these files contain the digests of the rest
		if err := stampFile(w, filepath.Join(s.Path, index)); err != nil {
			fmt.Fprintln(w, "no", index)
		}
	}
	return stampFile(w, s.Path)
}

// prepare implements [source].
func (s fileImage) prepare(w *preparation) error {
	if !w.platform.linux() {
		return w.platform.notLinux()
	}
	temp := filepath.Join(w.dir, "temp")
	if err := os.Mkdir(temp, 0o700); err != nil {
		return err
	}
	defer removeDir(temp)
	img, err := image.Open(s.Path, image.Options{Arch: w.platform.goarch(), Tag: s.Tag, Temp: temp, MinFree: install.MinFreeBytes})
	if err != nil {
		return err
	}
	defer img.Close()
	if img.RawConfig == nil {
		return s.prepareSIF(w)
	}
	var blobs []blob
	for _, layer := range img.Layers {
		blobs = append(blobs, blob{
			digest: layer.Digest,
			size:   layer.Content.Size(),
			open: func() (io.ReadCloser, error) {
				return io.NopCloser(io.NewSectionReader(layer.Content, 0, layer.Content.Size())), nil
			},
		})
	}
	w.set.Digest = fmt.Sprintf("sha256:%x", sha256.Sum256(img.RawConfig))
	err = w.addLayers("reading the image", img.RawConfig, blobs)
	w.estimate.Download = 0
	return err
}

// sifName is the path of a SIF file in a set.
const sifName = "image.sif"

// prepareSIF adds the file itself to the set.
func (s fileImage) prepareSIF(w *preparation) error {
	size, err := sizeOf(s.Path)
	if err != nil || w.planOnly {
		w.set.Bytes = size
		return err
	}
	f, err := os.Open(s.Path)
	if err != nil {
		return err
	}
	defer f.Close()
	step := progress.Start(w.ctx, "reading the image", size)
	defer step.End()
	h := sha256.New()
	if _, err := io.Copy(io.MultiWriter(h, step), contextReader{w.ctx, f}); err != nil {
		return err
	}
	w.set.Digest = fmt.Sprintf("sha256:%x", h.Sum(nil))
	w.add(s.Path, sifName)
	w.unpackImage(sifName)
	return nil
}

// A blob is a file of an image that is cached under its digest.
type blob struct {
	digest string // such as "sha256:HEX"; empty if unknown
	size   int64
	open   func() (io.ReadCloser, error)
}

// addLayers adds an image to the set, in the layout of a Docker archive. Each layer is a separate file, so that
// hosts download only the layers that they have not cached. The text doing names the step for the user.
func (w *preparation) addLayers(doing string, config []byte, layers []blob) error {
	files, err := w.cacheBlobs(doing, layers)
	if err != nil || w.planOnly {
		return err
	}
	m := image.Manifest{Config: "config.json"}
	for i, file := range files {
		name := fmt.Sprintf("layer-%d", i+1)
		m.Layers = append(m.Layers, name)
		w.add(file, name)
	}
	manifest, err := json.Marshal([]image.Manifest{m})
	if err != nil {
		return err
	}
	w.unpackImage(".")
	return errors.Join(w.write(m.Config, config), w.write(image.ManifestName, manifest))
}

// maxBlobReads limits the blobs that are read at once. Docker has the same limit.
const maxBlobReads = 3

// cacheBlobs puts blobs into the cache, and returns their paths. For a plan, it only adds them to the estimate.
func (w *preparation) cacheBlobs(doing string, blobs []blob) ([]string, error) {
	var total, missing int64
	first := make(map[string]int) // index of the first blob with each digest
	for i, b := range blobs {
		if _, repeated := first[b.digest]; repeated && b.digest != "" {
			continue
		}
		first[b.digest] = i
		total += b.size
		file := w.cache.blobPath(b.digest)
		if !isFile(file) {
			missing += b.size
		}
		if w.planOnly && file != "" {
			w.estimate.Files[filepath.Base(file)] = b.size
		}
	}
	if total > MaxCache {
		return nil, hint.Errorf(fmt.Errorf("the image has %s, but the cache on this machine is limited to %s", bytesize.Format(total), bytesize.Format(MaxCache)),
			"store the image in a file at a site, and use --image SITE:/PATH")
	}
	if w.planOnly {
		w.set.Bytes = total
		w.estimate.Download = missing
		return nil, nil
	}
	step := progress.Start(w.ctx, doing, missing)
	defer step.End()
	files := make([]string, len(blobs))
	g, ctx := errgroup.WithContext(w.ctx)
	g.SetLimit(maxBlobReads)
	for i, b := range blobs {
		if b.digest != "" && first[b.digest] != i {
			files[i] = w.cache.blobPath(b.digest)
			continue
		}
		g.Go(func() (err error) {
			if files[i], err = w.cache.addBlob(ctx, b, step); err != nil {
				return fmt.Errorf("layer %d of %d: %w", i+1, len(blobs), err)
			}
			return nil
		})
	}
	return files, g.Wait()
}

// blobPath returns the path of a blob in the cache, or "" if the digest is not valid.
func (c *Cache) blobPath(digest string) string {
	_, sum, _ := strings.Cut(digest, ":")
	if !isHex(sum) || len(sum) != 2*sha256.Size && len(sum) != 4*sha256.Size {
		return ""
	}
	return c.join(filesName, sum)
}

// addBlob verifies a blob and stores it, unless the cache has it already. It returns the blob's path. The
// content is also written to counter.
func (c *Cache) addBlob(ctx context.Context, b blob, counter io.Writer) (string, error) {
	path := c.blobPath(b.digest)
	if isFile(path) {
		c.touch(path)
		return path, nil
	}
	if ctx.Err() != nil {
		return "", context.Cause(ctx)
	}
	from, err := b.open()
	if err != nil {
		return "", err
	}
	defer from.Close()
	f, err := os.CreateTemp(c.join(filesName), tempPrefix)
	if err != nil {
		return "", err
	}
	defer os.Remove(f.Name()) // has no effect after the rename
	h := sha256.New()
	content := image.Verify(io.LimitReader(contextReader{ctx, from}, b.size), b.digest)
	_, err = io.Copy(io.MultiWriter(f, h, counter), content)
	if err := errors.Join(err, f.Close()); errors.Is(err, syscall.ENOSPC) {
		return "", hint.Errorf(fmt.Errorf("the disk of %s is full", c.Dir), "free some space, or choose another disk with XDG_CACHE_HOME=DIR")
	} else if errors.Is(err, image.ErrCorrupt) {
		return "", hint.Errorf(err, "try again; if the error remains, the image must be pushed or saved again")
	} else if err != nil {
		return "", err
	}
	if path == "" {
		path = c.join(filesName, hex.EncodeToString(h.Sum(nil)))
	}
	if isFile(path) { // another job may be sending the file, and would treat a new file as a change
		c.touch(path)
		return path, nil
	}
	return path, os.Rename(f.Name(), path)
}

// A contextReader stops reading when its context ends.
type contextReader struct {
	ctx context.Context
	r   io.Reader
}

func (c contextReader) Read(p []byte) (int, error) {
	if c.ctx.Err() != nil {
		return 0, context.Cause(c.ctx)
	}
	return c.r.Read(p)
}

// goarch returns the platform's processor as a value of GOARCH, which images also use.
func (p platform) goarch() string {
	return cmp.Or(map[string]string{"x86_64": "amd64", "aarch64": "arm64", "i686": "386"}[p.machine], p.machine)
}

// notLinux returns the error for a platform that cannot run images.
func (p platform) notLinux() error {
	return hint.Errorf(fmt.Errorf("images need a Linux host, but the host runs %v", p), "choose a Linux host with --site HOST")
}
