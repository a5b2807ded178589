// Package imageref parses the values of --image, and resolves their tags.
package imageref

import (
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/registry"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/vm/appliance"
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

// Parse parses a value of --image. Relative paths are resolved against dir.
func Parse(dir, text string) (Image, error) {
	img, err := parse(dir, text)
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

func parse(dir, text string) (img Image, err error) {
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

	looksLikeFile := filepath.IsAbs(text) || strings.IndexAny(text, "./~") == 0 || slices.Contains(imageExtensions, strings.ToLower(filepath.Ext(text)))
	site, sitePath, isAtSite := format.CutSite(text)
	switch {
	case fileErr == nil:
		img.Path = file
		return img, nil
	case scheme == "docker-archive" || scheme == "oci-archive" || scheme == "oci":
		rest = strings.TrimPrefix(rest, "//")
		if img.Path, err = locate(rest); err != nil {
			drive := filepath.VolumeName(rest) // its colon does not start a tag
			rest, img.Tag, _ = strings.Cut(rest[len(drive):], ":")
			img.Path, err = locate(drive + rest)
		}
		return img, err
	case scheme == "docker-daemon" || scheme == "containers-storage":
		return img, hint.Errorf(errors.New("zorilla does not read images from a container engine"),
			"run docker save -o image.tar %s, and use --image image.tar", usershell.Quote(strings.TrimPrefix(rest, "//")))
	case (scheme == "docker" || scheme == "oras") && strings.HasPrefix(rest, "//"):
		img.Reference = rest[2:]
	case strings.HasPrefix(rest, "//"):
		img.Name = scheme + "://" // omit the rest, which may contain a login
		return img, hint.Errorf(errors.New("zorilla cannot download from this kind of source"),
			"download the image with apptainer pull image.sif URL, and use --image image.sif")
	case isAtSite:
		img.Site = site
		img.Path = path.Clean(sitePath)
		return img, nil
	case looksLikeFile, relativeAtSite.MatchString(text):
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

// relativeAtSite matches those relative paths of scp that are not valid references, such as das:, das:~/tools and
// das:images/tools. It does not match python:3.12, host:5000/tools or a name with a login.
var relativeAtSite = lazyregexp.New(`^[\w.@-]+:([.~][^@]*|[A-Za-z_][^@]*/[^@]*)?$`)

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

// Files returns the paths on this machine that make up the image.
func (img Image) Files() []string {
	if img.Path == "" || img.Site != "" {
		return nil
	}
	if img.Kind == wire.ImageMachine {
		if a, err := appliance.Open(img.Path); err == nil { // the image's source reports an error
			a.Close()
			return a.Files
		}
	}
	return []string{img.Path}
}
