package images

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/platform"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A fileImage is a container image on this machine: an archive, an OCI layout or a SIF file.
type fileImage struct{ imageBase }

// Identify implements [source.Source].
func (i fileImage) Identify(w io.Writer) error {
	fmt.Fprintln(w, i.Tag)
	for _, index := range []string{image.ManifestName, "index.json"} { // these files contain the digests of the rest
		if err := stampFile(w, filepath.Join(i.Path, index)); err != nil {
			fmt.Fprintln(w, "no", index)
		}
	}
	return stampFile(w, i.Path)
}

// Plan implements [source.Source].
func (i fileImage) Plan(w *source.Plan) error {
	if !w.Host.IsLinux() {
		return notLinux(w.Host)
	}

	img, err := image.Open(i.Path, image.Options{Arch: goarch(w.Host), Tag: i.Tag, Temp: w.Scratch, MinFree: install.MinFreeBytes})
	if err != nil {
		return err
	}
	w.Defer(func() { img.Close() })

	if img.RawConfig == nil {
		w.Add(i.Path, sifName)
		w.Later(source.Size{}, func() error { return i.hash(w) })
		unpackImage(w, sifName)
		return nil
	}

	var blobs []cache.Blob
	for _, layer := range img.Layers {
		open := func() (io.ReadCloser, error) {
			return io.NopCloser(io.NewSectionReader(layer.Content, 0, layer.Content.Size())), nil
		}
		blobs = append(blobs, cache.Blob{Digest: layer.Digest, Size: layer.Content.Size(), Open: open})
	}
	w.Set.Digest = fmt.Sprintf("sha256:%x", sha256.Sum256(img.RawConfig))
	return addBlobs(w, "reading the image", blobs, func(files []string) error { return addLayers(w, img.RawConfig, files) })
}

// Carries implements [source.Carrier].
func (i fileImage) Carries() []string { return []string{i.Path} }

// sifName is the path of a SIF file in a set.
const sifName = "image.sif"

// hash sets the digest of a SIF file.
func (i fileImage) hash(w *source.Plan) error {
	f, err := disk.OpenRegular(i.Path) //nolint:forbidigo // the user has named this file
	if err != nil {
		return err
	}
	defer f.Close()

	size, _ := localfs.Size(i.Path) // the size is only for the progress bar
	step := progress.Start(w.Ctx, "reading the image", size)
	defer step.End()

	h := sha256.New()
	_, err = io.Copy(io.MultiWriter(contextWriter{w.Ctx, step}, h), f)
	w.Set.Digest = fmt.Sprintf("sha256:%x", h.Sum(nil))
	return err
}

// addLayers adds the cached layers of an image to the set, in the layout of a Docker archive. Each layer is a separate
// file, so that hosts download only the layers that they have not cached.
func addLayers(w *source.Plan, config []byte, files []string) error {
	m := image.Manifest{Config: "config.json"}
	for i, file := range files {
		first := slices.Index(files, file) // a repeated layer is sent once, so that it does not raise the limits of unpacking
		name := fmt.Sprintf("layer-%d", first+1)
		m.Layers = append(m.Layers, name)
		if first == i {
			w.Add(file, name)
		}
	}
	manifest, err := json.Marshal([]image.Manifest{m})
	if err != nil {
		return err
	}
	unpackImage(w, ".")
	return errors.Join(w.Write(m.Config, config), w.Write(image.ManifestName, manifest))
}

// maxBlobReads limits the blobs that are read at once. Docker has the same limit.
const maxBlobReads = 3

// addBlobs adds the work that puts blobs into the cache, and then calls use with their paths. The text doing names
// the step for the user.
func addBlobs(w *source.Plan, doing string, blobs []cache.Blob, use func(files []string) error) error {
	var total, missing int64
	for i, b := range blobs {
		if isRepeated(blobs, i) {
			continue
		}
		total += b.Size
		if !localfs.IsFile(w.Cache.BlobPath(b.Digest)) {
			missing += b.Size
		}
	}
	if total > cache.MaxBytes {
		return hint.Errorf(fmt.Errorf("the image has %s, but the cache on this machine is limited to %s", bytesize.Format(total), bytesize.Format(cache.MaxBytes)),
			"store the image in a file at a site, and use --image SITE:/PATH")
	}

	size := source.Size{Bytes: total}
	if w.Query.Image.Reference != "" {
		size.Download = missing
	}
	w.Later(size, func() error {
		step := progress.Start(w.Ctx, doing, missing)
		files, err := cacheBlobs(w, blobs, step)
		step.End()
		if err != nil {
			return err
		}
		return use(files)
	})
	return nil
}

// isRepeated reports whether an earlier blob has the digest of the one with index i.
func isRepeated(blobs []cache.Blob, i int) bool {
	return blobs[i].Digest != "" && slices.ContainsFunc(blobs[:i], func(b cache.Blob) bool { return b.Digest == blobs[i].Digest })
}

// cacheBlobs puts blobs into the cache, and returns their paths. Their content is also written to counter.
func cacheBlobs(w *source.Plan, blobs []cache.Blob, counter io.Writer) ([]string, error) {
	files := make([]string, len(blobs))
	g, ctx := errgroup.WithContext(w.Ctx)
	g.SetLimit(maxBlobReads)

	for i, b := range blobs {
		if isRepeated(blobs, i) {
			files[i] = w.Cache.BlobPath(b.Digest)
			continue
		}
		g.Go(func() (err error) {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if files[i], err = w.Cache.AddBlob(b, contextWriter{ctx, counter}); err != nil {
				return fmt.Errorf("layer %d of %d: %w", i+1, len(blobs), err)
			}
			return nil
		})
	}
	return files, g.Wait()
}

// goarch returns the platform's processor as a value of GOARCH, which images also use.
func goarch(p platform.Platform) string {
	return cmp.Or(map[string]string{"x86_64": "amd64", "aarch64": "arm64", "i686": "386"}[p.Machine], p.Machine)
}

// notLinux returns the error for a platform that cannot run images.
func notLinux(p platform.Platform) error {
	return hint.Errorf(fmt.Errorf("images need a Linux host, but the host runs %v", p), "choose a Linux host with --site HOST")
}
