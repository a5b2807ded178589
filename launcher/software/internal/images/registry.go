package images

import (
	"context"
	"fmt"
	"io"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/registry"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/pilot/image"
)

// A registryImage is a container image in a registry. Its Reference has a digest.
type registryImage struct{ imageBase }

// Identify implements [source.Source].
func (i registryImage) Identify(w io.Writer) error {
	if i.Digest() == "" {
		return fmt.Errorf("image %s is not pinned to a digest", i.Name)
	}
	fmt.Fprintln(w, i.Digest())
	return nil
}

// Plan implements [source.Source].
func (i registryImage) Plan(w *source.Plan) error {
	if !w.Host.IsLinux() {
		return notLinux(w.Host)
	}
	repo, err := registry.Open(i.Reference)
	if err != nil {
		return err
	}
	w.Defer(func() { repo.Close() })

	ctx, cancel := context.WithTimeout(w.Ctx, cache.StallTimeout)
	defer cancel()
	img, err := repo.Image(ctx, i.Digest(), goarch(w.Host), w.Cache.ReadBlob)
	if err != nil {
		return err
	}
	var blobs []cache.Blob
	for _, layer := range img.Layers {
		open := func() (io.ReadCloser, error) { return repo.Blob(w.Ctx, layer.Digest) }
		blobs = append(blobs, cache.Blob{Digest: layer.Digest, Size: layer.Size, Open: open})
	}
	w.Set.Digest = i.Digest()

	return addBlobs(w, "pulling "+i.Name, blobs, func(files []string) error {
		if !img.SIF {
			return addLayers(w, img.Config, files)
		}

		sif, err := image.Open(files[0], image.Options{Arch: goarch(w.Host), Temp: w.Scratch})
		if err != nil {
			return err
		}
		sif.Close()
		w.Add(files[0], sifName)
		unpackImage(w, sifName)
		return nil
	})
}
