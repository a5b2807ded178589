package workload

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An Input is a file or directory that each worker gets.
type Input struct {
	Src string `json:"src"`           // local path
	Dst string `json:"dst,omitempty"` // path in the worker's directory; empty means the name of Src

	// ReadOnly lets all workers of a host read one copy.
	ReadOnly bool `json:"read_only,omitempty"`

	// An input that is not on this machine has a Dst, and either Site or SHA256.

	// Site names the site on whose host Src is a path. Such an input is always read-only.
	Site string `json:"site,omitempty"`
	// SHA256 is the digest of the content of Src, which is a URL.
	SHA256 string `json:"sha256,omitempty"`
}

// IsRemote reports whether the input is not on this machine.
func (in Input) IsRemote() bool { return in.Site != "" || in.SHA256 != "" }

// IsImage reports whether the input is the job's image, which is stored at a site.
func (in Input) IsImage() bool { return in.Site != "" && path.Dir(in.Dst) == wire.ImageInputDir }

// String returns the source and the destination in the syntax of --input.
func (in Input) String() string {
	src := in.Src
	if in.Site != "" {
		src = sites.Path{Site: in.Site, Path: in.Src}.String()
	}
	if in.Dst == "" || (in.Site != "" && in.Dst == path.Base(in.Src)) {
		return src
	}
	return src + ":" + in.Dst
}

// FlagValue returns the value of --input that [ParseInput] reads as in.
func (in Input) FlagValue() string {
	if in.SHA256 != "" {
		in.Src += "#sha256=" + in.SHA256
	}
	if in.ReadOnly && in.Site == "" {
		return in.String() + ":ro"
	}
	return in.String()
}

// ParseInput parses a value of --input: SRC[:DST][:ro], where SRC may be SITE:/PATH or
// URL#sha256=DIGEST. A colon may also be part of a file name, so the result depends on the files in
// directory dir.
func ParseInput(dir, text string) (Input, error) {
	isFile := func(name string) bool { return exists(format.PathIn(dir, name)) }
	rest, readOnly := strings.CutSuffix(text, ":ro")
	if readOnly && !isFile(text) {
		in, err := ParseInput(dir, rest)
		if err != nil {
			return in, err
		}
		in.ReadOnly = true
		name := filepath.Clean(cmp.Or(in.Dst, filepath.Base(in.Src)))
		if strings.HasSuffix(in.Dst, "/") || name == "." || name == ".." {
			return in, hint.Errorf(errors.New("a read-only input needs a destination name"), "use --input SRC:NAME:ro")
		}
		return in, nil
	}

	if !isFile(text) {
		if p, ok := sites.ParsePath(text); ok && !isRegular(format.PathIn(dir, p.Site)) {
			return parseSiteInput(p)
		}
		if sites.IsURL(text) && strings.Contains(text, "://") {
			return parseURLInput(text)
		}
	}

	in := Input{Src: text}
	if _, err := os.Lstat(format.PathIn(dir, text)); err != nil {
		if i := strings.LastIndexByte(text, ':'); i > 0 && i >= len(filepath.VolumeName(text)) {
			in.Src = text[:i]
			in.Dst = filepath.ToSlash(text[i+1:])
		}
	}

	if err := checkSiteForm(text); err != nil && !isFile(in.Src) {
		return in, fmt.Errorf("there is no local file %s, and %w", quoted.Path(in.Src), err)
	} else if err != nil && strings.HasPrefix(in.Dst+"/", "~/") { // a local file only happens to have the site's name
		return in, err
	}
	if err := in.check(dir); err != nil {
		return in, err
	}
	if in.Dst == "" && in.Src != text {
		return in, errors.New("the destination after the colon is empty")
	}
	return in, nil
}

func isRegular(path string) bool {
	info, err := os.Stat(path)
	return err == nil && info.Mode().IsRegular()
}

var urlInput = lazyregexp.New(`^(https?://[^#]+)#sha256=([0-9a-fA-F]{64})(?::(.+))?$`)

// parseSiteInput parses SITE:/PATH[:DST].
func parseSiteInput(p sites.Path) (Input, error) {
	in := Input{Site: p.Site}
	in.Src, in.Dst, _ = strings.Cut(p.Path, ":")
	return in.named(path.Base(in.Src))
}

// parseURLInput parses URL#sha256=DIGEST[:DST].
func parseURLInput(text string) (Input, error) {
	m := urlInput.FindStringSubmatch(text)
	if m == nil {
		return Input{}, hint.Errorf(errors.New("a URL input must use http or https and have a SHA-256 digest"),
			"use --input 'https://HOST/PATH#sha256=DIGEST', with the digest that sha256sum prints for the file")
	}
	u, err := url.Parse(m[1])
	if err != nil {
		return Input{}, errors.Unwrap(err)
	}
	return Input{Src: m[1], SHA256: m[2], Dst: m[3]}.named(path.Base(u.Path))
}

// named completes the destination of a remote input whose source has the given name, and checks the input.
func (in Input) named(name string) (Input, error) {
	in.Dst = filepath.ToSlash(in.Dst)
	if in.Dst == "" || strings.HasSuffix(in.Dst, "/") {
		in.Dst += name
	}
	return in, in.check("")
}

// check returns an error if the source is missing from directory dir, or the destination is not
// inside the worker's directory.
func (in Input) check(dir string) error {
	inside := filepath.IsLocal(filepath.FromSlash(in.Dst))
	if in.SHA256 != "" {
		if u, err := url.Parse(in.Src); err == nil && u.User != nil {
			return hint.Errorf(errors.New("the URL contains a login, which would be saved with the run"), "move the login to ~/.netrc")
		}
	}

	if in.IsRemote() {
		if !inside || path.Clean(in.Dst) == "." {
			return hint.Errorf(errors.New("a remote input needs a destination name inside the worker's directory"), "use --input SRC:NAME")
		}
		return nil
	}

	if in.Src == "" {
		return hint.Errorf(errors.New("the source path is empty"), "use --input SRC or --input SRC:DST")
	}
	if _, err := os.Stat(format.PathIn(dir, in.Src)); err != nil {
		return errors.Unwrap(err)
	}
	if in.Dst != "" && !inside {
		return fmt.Errorf("the destination %s is outside the worker's directory", quoted.Path(in.Dst))
	}
	return nil
}

func (r *resolver) checkInputs() error {
	for i, in := range r.job.Inputs {
		err := in.check(r.job.Dir)
		if err == nil && in.Site != "" {
			var file sitefiles.File
			file, err = r.target.Data.checkInput(&r.job.Inputs[i])
			r.job.SiteFiles = append(r.job.SiteFiles, file)
		}
		if err != nil {
			return fmt.Errorf("--input %s: %w", quoted.Path(in.String()), err)
		}
	}
	return nil
}
