// Package images implements the sources for the image of --image, and for the programs that run images.
package images

import (
	"fmt"
	"io"
	"os"
	"path"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/imageref"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Find returns the source that sends an image to hosts.
func Find(o *source.Query) (source.Source, error) {
	switch img := o.Image; {
	case img.Site != "" && strings.EqualFold(path.Ext(img.Path), ".ovf"):
		return nil, hint.Errorf(fmt.Errorf("--image %s: an image at a site must be a single file", img.Name),
			"pack the descriptor, its manifest and its disks with tar -cf NAME.ova NAME.ovf NAME.mf DISKS")
	case img.Site != "":
		return siteImage{imageBase{img}}, nil
	case img.Kind == wire.ImageMachine:
		return machineImage{imageBase{img}}, nil
	case img.Reference != "":
		return registryImage{imageBase{img}}, nil
	default:
		return fileImage{imageBase{img}}, nil
	}
}

// imageBase implements the methods of [source.Source] that are the same for all images.
type imageBase struct{ imageref.Image }

func (b imageBase) Label() string { return b.Name }

func (b imageBase) Programs() source.Programs { return source.AnyProgram }

// unpackImage makes the recipe unpack the image at the slash-separated path file in the set.
func unpackImage(w *source.Plan, file string) {
	w.Recipe.Image = true
	w.AddSteps(install.Step{
		Argv: []string{install.Pilot, install.UnpackCommand, string(w.Query.Image.Kind), file, install.Tree, install.Temp},
	})
}

// stampFile writes to w a description of a file that changes whenever the file's content changes.
func stampFile(w io.Writer, path string) error {
	info, err := os.Stat(path) //nolint:forbidigo // the result is only a key of the cache
	if err != nil {
		return err
	}
	inode, changed := disk.ChangeStamp(info)
	fmt.Fprintln(w, path, info.Size(), info.ModTime().UnixNano(), inode, changed)
	return nil
}

// A siteImage is an image that is stored at a site. Its set has only a recipe, because hosts get the image itself
// from that site's hub, as an input of the job.
type siteImage struct{ imageBase }

// Identify implements [source.Source]. Hosts add the digest of the image's content.
func (s siteImage) Identify(w io.Writer) error {
	fmt.Fprintln(w, s.Image)
	return nil
}

// Plan implements [source.Source].
func (s siteImage) Plan(w *source.Plan) error {
	unpackImage(w, s.InputPath())
	return nil
}

// BootTimeout returns the user's timeout for the boot of a virtual machine, or 0.
func BootTimeout(o *source.Query) (time.Duration, error) {
	text := o.Getenv(wire.BootTimeoutVariable)
	if text == "" || o.Image.Kind != wire.ImageMachine {
		return 0, nil
	}
	timeout, err := time.ParseDuration(text)
	if err != nil || timeout <= 0 {
		return 0, hint.Errorf(fmt.Errorf("%s=%s is not a duration", wire.BootTimeoutVariable, text), "write %s=15m", wire.BootTimeoutVariable)
	}
	return timeout, nil
}

// IsUsers implements [source.UserChosen]. The tools that prepare an image get nothing from the project.
func (imageBase) IsUsers() bool { return true }

// A Source is the source of an image.
type Source interface {
	source.Source
	// AtSite reports whether the image is stored at a site.
	AtSite() bool
}

func (b imageBase) AtSite() bool { return b.Site != "" }
