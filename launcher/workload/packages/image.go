package packages

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/shellquote"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/registry"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// An Image is a parsed value of --image. Either Reference or Path is set. The zero value means no image.
type Image struct {
	Name string // the name that messages use
	Kind wire.ImageKind

	// Reference names an image in a registry, such as "rocker/r-ver:4.4". [Image.Pin] appends "@" and a digest.
	Reference string

	Path string // absolute path of a file or an OCI layout
	Site string // the site that has Path; empty means this machine
	Tag  string // selects one of several images in Path; may be empty
}

// ParseImage parses a value of --image. Relative paths are resolved against dir.
func ParseImage(dir, text string) (Image, error) {
	img, err := parseImage(dir, text)
	if err != nil {
		return Image{}, fmt.Errorf("--image %s: %w", img.Name, err)
	}
	img.Kind = wire.ImageContainer
	if slices.Contains([]string{".ova", ".ovf", ".qcow2"}, strings.ToLower(path.Ext(img.Path))) {
		img.Kind = wire.ImageMachine
	}
	return img, nil
}

// imageExtensions lists the extensions that mark a name as a file, and not as a reference to a registry.
var imageExtensions = []string{".sif", ".simg", ".sqsh", ".img", ".tar", ".gz", ".tgz", ".zst", ".ova", ".ovf", ".qcow2"}

func parseImage(dir, text string) (img Image, err error) {
	img.Name = text
	locate := func(file string) (string, error) {
		if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(file, "~/") {
			file = home + file[1:]
		}
		file, err := filepath.Abs(format.PathIn(dir, file))
		if err != nil {
			return "", err
		}
		_, err = os.Stat(file)
		return file, errors.Unwrap(err)
	}
	file, fileErr := locate(text)
	scheme, rest, _ := strings.Cut(text, ":")
	switch {
	case fileErr == nil:
		img.Path = file
		return img, nil
	case scheme == "docker-archive" || scheme == "oci-archive" || scheme == "oci":
		rest = strings.TrimPrefix(rest, "//")
		if img.Path, err = locate(rest); err != nil {
			rest, img.Tag, _ = strings.Cut(rest, ":")
			img.Path, err = locate(rest)
		}
		return img, err
	case scheme == "docker-daemon" || scheme == "containers-storage":
		return img, hint.Errorf(errors.New("zorilla does not read images from a container engine"),
			"run docker save -o image.tar %s, and use --image image.tar", shellquote.Readable(strings.TrimPrefix(rest, "//")))
	case (scheme == "docker" || scheme == "oras") && strings.HasPrefix(rest, "//"):
		img.Reference = rest[2:]
	case strings.HasPrefix(rest, "//"):
		img.Name = scheme + "://" // omit the rest, which may contain a login
		return img, hint.Errorf(errors.New("zorilla cannot download from this kind of source"),
			"download the image with apptainer pull image.sif URL, and use --image image.sif")
	case strings.HasPrefix(rest, "/") && !strings.Contains(scheme, "/") && filepath.VolumeName(text) == "":
		img.Site = scheme
		img.Path = path.Clean(rest)
		return img, nil
	case filepath.IsAbs(text) || strings.IndexAny(text, "./~") == 0 || slices.Contains(imageExtensions, strings.ToLower(filepath.Ext(text))):
		return img, hint.Errorf(fileErr, "for a file at a site, use --image SITE:/PATH; for a registry, use --image docker://NAME")
	case rest == "":
		return img, hint.Errorf(fileErr, "for an image in a registry, use --image docker://%s", text)
	default:
		img.Reference = text
	}
	if at := strings.LastIndex(img.Reference, "@"); at >= 0 && !strings.HasPrefix(img.Reference[at:], "@sha256:") {
		img.Name = "docker://" + img.Reference[at+1:]
		return img, hint.Errorf(errors.New("the part after @ must be a digest, and a login cannot be part of the name"), "log in with docker login, and use --image docker://NAME:TAG")
	}
	if err := registry.Check(img.Reference); err != nil {
		return img, err
	}
	img.Name, _, _ = strings.Cut(text, "@")
	return img, nil
}

// String returns a value for --image that names the same image from any directory.
func (img Image) String() string {
	switch {
	case img.Reference != "":
		return "docker://" + img.Reference
	case img.Site != "":
		return img.Site + ":" + img.Path
	case img.Tag != "":
		return "oci:" + img.Path + ":" + img.Tag
	}
	return img.Path
}

// InputPath returns the path of the job's input through which hosts get an image that is stored at a site.
func (img Image) InputPath() string { return path.Join(wire.ImageInputDir, path.Base(img.Path)) }

// imageSource returns the source that sends an image to hosts.
func (o *Options) imageSource() (source, error) {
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

// imageLayers returns the layer of the job's image, if the job has one. All sites install that layer.
func (o *Options) imageLayers() (List, error) {
	if o.Image.Kind == "" {
		return nil, nil
	}
	s, err := o.imageSource()
	if err != nil {
		return nil, err
	}
	cache, err := OpenCache(o.Cache)
	if err != nil {
		return nil, err
	}
	l := &Layer{From: s.label(), Programs: AnyProgram, opts: o, source: s, cache: cache}
	l.Except = true
	l.Image = o.Image.Kind
	if l.BootTimeout, err = o.bootTimeout(); err != nil {
		return nil, err
	}
	h := sha256.New()
	fmt.Fprintf(h, "image 1 %s\n", l.Image)
	if err := s.identify(h); err != nil {
		return nil, err
	}
	h.Sum(l.Name[:0])
	return List{l}, nil
}

// Image returns the layer in which the workers run, or nil if the job has no image.
func (list List) Image() *Layer {
	if len(list) == 0 || list[0].Image == "" {
		return nil
	}
	return list[0]
}

// AtSite reports whether the layer is an image that is stored at a site.
func (l *Layer) AtSite() bool {
	_, ok := l.source.(siteImage)
	return ok
}

// imageBase implements the methods of [source] that are the same for all images.
type imageBase struct{ Image }

func (s imageBase) label() string      { return s.Name }
func (s imageBase) programs() Programs { return AnyProgram }

// unpackImage makes the recipe unpack the image at the slash-separated path file in the set.
func (w *preparation) unpackImage(file string) {
	w.recipe.Image = true
	w.recipe.Steps = append(w.recipe.Steps, install.Step{
		Argv: []string{install.Pilot, install.UnpackCommand, string(w.Image), file, install.Tree, install.Temp},
	})
}

// stampFile writes to w a description of a file that changes whenever the file's content changes.
func stampFile(w io.Writer, path string) error {
	info, err := os.Stat(path)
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

// identify implements [source]. Hosts add the digest of the image's content.
func (s siteImage) identify(w io.Writer) error {
	fmt.Fprintln(w, s.Image)
	return nil
}

// prepare implements [source].
func (s siteImage) prepare(w *preparation) error {
	w.unpackImage(s.InputPath())
	return nil
}
