package executor

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/inventory"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A jobImage is the image of a job, installed on this host.
type jobImage struct {
	dir    string       // the root file system of a container, or the directory with the files of a virtual machine
	config image.Config // zero for a virtual machine
}

// installImage adds the job's image, if it has one, to the worker's enclosure. The job's first worker installs the
// image, while the others wait. The image remains until the job is dropped.
func installImage(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	if !l.plan.Root.IsImage() {
		return nil, nil
	}
	host, err := l.forHostPrograms(ctx)
	if err != nil {
		return nil, err
	}

	t := newInstaller(host)
	layers := w.program.Packages
	i := t.x.installs.of(t.start.Key.Job)
	unlock, err := i.acquire(ctx)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if i.image == nil {
		err = t.installOnce(ctx, i, "install the image", func() error { return t.unpackImage(ctx, i, &layers[0]) })
	}
	l.system.image = i.image
	return nil, err
}

// unpackImage installs the layer that holds the job's image, and records it in i.
func (inst installer) unpackImage(ctx context.Context, i *installation, wanted *wire.Layer) error {
	report := inventory.Report{Job: inst.start.Key.Job, Layer: wanted.Name, Platform: install.Platform()}
	place, err := inst.install(ctx, &report, nil)
	if err != nil {
		return err
	}
	i.places = append(i.places, place)

	img := &jobImage{dir: place.Tree()}
	if wanted.Image == wire.ImageContainer {
		if img.dir, img.config, err = image.Installed(place.Tree()); err != nil {
			return err
		}
	}
	i.image = img
	i.imageReport = report
	return nil
}

// imageInput returns the input that has the content of a layer, or nil unless the layer is an image that is stored
// at a site.
func (a *attempt) imageInput(layer wire.Digest) *siteInput {
	i := slices.IndexFunc(a.siteInputs, (*siteInput).isImage)
	if i < 0 || a.start.Program.Packages[0].Name != layer {
		return nil
	}
	return a.siteInputs[i]
}

// lacks reports whether a container image has no file at an absolute path. It returns false for a nil image.
func (i *jobImage) lacks(path string) bool {
	if i == nil {
		return false
	}
	root, err := disk.OpenRoot(i.dir)
	if err != nil {
		return false
	}
	defer root.Close()

	_, err = root.Lstat(filepath.Join(".", path))
	return errors.Is(err, fs.ErrNotExist)
}

// readText returns the content of a small file as a program in a container image sees it, or "" if it cannot be read.
func (i *jobImage) readText(path string) string {
	root, err := image.OpenRootFS(i.dir)
	if err != nil {
		return ""
	}
	defer root.Close()

	data, _ := disk.ReadSmall(root, path)
	return string(data)
}
