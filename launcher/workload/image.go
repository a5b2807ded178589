package workload

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/usershell"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// readImage parses Spec.Image. An image turns off the detection of packages, and makes the command optional.
func (r *resolver) readImage() (err error) {
	spec := &r.spec
	if spec.Image != "" {
		if r.image, err = software.ParseImage(r.job.Dir, spec.Image); err != nil {
			return err
		}
		spec.Packages = cmp.Or(spec.Packages, software.None)
	}

	switch {
	case r.image.Kind == wire.ImageContainer: // --entrypoint is allowed
	case spec.Batch != nil: // the flag applies to those jobs that have an image
		r.job.Entrypoint = nil
	case len(spec.Entrypoint) > 0:
		return hint.Errorf(errors.New("--entrypoint applies only to a container image"), "add --image, or write the program in the command")
	}

	if r.mayHaveEntrypoint() && (len(spec.Command) == 0 || strings.HasPrefix(spec.Command[0], "-")) {
		spec.Command = append([]string{wire.EntryPoint}, spec.Command...)
	}
	return nil
}

// hasImage reports whether the workers run in an image. It is valid after [resolver.readImage].
func (r *resolver) hasImage() bool { return r.image.Kind != "" }

// mayHaveEntrypoint reports whether the command may be the arguments of an entry point. Only the pilots read the
// image, so they decide that.
func (r *resolver) mayHaveEntrypoint() bool {
	return r.image.Kind == wire.ImageContainer && !slices.Equal(r.job.Entrypoint, []string{""})
}

// readCommandInImage is [command.Read] for a job with an image.
func (r *resolver) readCommandInImage(words []string) (*command.Command, error) {
	program := words[0]
	isLine := len(words) == 1 && strings.ContainsAny(program, " \t\n|;&<>")
	isAbsolute := strings.HasPrefix(program, "/") && !isLine
	inImage := program == wire.EntryPoint || (isAbsolute && !project.Contains(r.job.Dir, r.spec.Project, program))

	c, err := command.ReadInImage(r.job.Dir, words, inImage)
	if r.mayHaveEntrypoint() && (err != nil || c.IsData()) {
		return command.ReadInImage(r.job.Dir, append([]string{wire.EntryPoint}, words...), true)
	}
	return c, err
}

// imagePaths returns the rules for the paths in the command, or nil if the job has no image.
func (r *resolver) imagePaths() *project.Image {
	if !r.hasImage() {
		return nil
	}
	paths := &project.Image{Path: r.image.Path}
	if r.script != nil {
		paths.Script = r.command.Script
	}
	return paths
}

// unsentPaths returns the paths that are not sent as a part of the project: zorilla's own directories, and the files of
// the job's image, which hosts get only once.
func (r *resolver) unsentPaths() []string { return slices.Concat(r.target.OwnDirs, r.image.Files()) }

// warnOfUnsentPaths warns of the arguments that name a file of the user, but that workers look up in the image.
func (r *resolver) warnOfUnsentPaths(p *project.Project) {
	if files := p.Args.LeftToImage(); len(files) > 0 {
		r.job.Warnings = append(r.job.Warnings, hint.Add(
			fmt.Sprintf("%s: an absolute path outside the project refers to the image, so no file is sent or downloaded for it", strings.Join(files, ", ")),
			fmt.Sprintf("write %[2]s in the command, and add --input %[1]s if it is an input; to use each host's own files, add --bind %[3]s",
				usershell.Quote(files[0]), usershell.Quote(filepath.Base(files[0])), usershell.Quote(filepath.Dir(files[0])))))
	}
}

// useImage adds the job's image, if any, to a query for packages. It pins a reference to a registry in the job's
// request, so that a rerun uses the same image.
func (r *resolver) useImage(query *software.Options) (err error) {
	j := r.job
	if !r.hasImage() {
		return nil
	}

	query.Image, err = r.target.Packages.pin(r.image, func(text string) { j.Warnings = append(j.Warnings, text) })
	if err != nil {
		return err
	}
	switch {
	case r.image.Reference == "": // only a reference to a registry is pinned
	case r.imageOfScript:
		j.Request.Spec.ScriptImage = query.Image.String()
	default:
		j.Request.Spec.Image = query.Image.String()
	}

	if r.image.Site != "" {
		if files := r.target.Data.Files; files != nil {
			if _, err := files.Check(sites.Path{Site: r.image.Site, Path: r.image.Path}); err != nil {
				return fmt.Errorf("image %s: %w", r.image.Name, err)
			}
		}
		j.Inputs = append(j.Inputs, Input{Site: r.image.Site, Src: r.image.Path, Dst: r.image.InputPath()})
	}

	// The environments of this machine and the packages of a site's key "with" do not belong in the image.
	query.Sites = slices.Clone(query.Sites)
	for i, site := range query.Sites {
		query.Sites[i] = software.Site{Name: site.Name}
	}
	return nil
}

// imageID returns a text that changes whenever the job's image changes. It returns "" if the job has no image.
func (j *Job) imageID() string {
	if layer := j.Packages.Image(); layer != nil {
		return layer.Name.String()
	}
	return ""
}

// compareImage returns an error if a rerun with --same would get another image.
func (r *resolver) compareImage() error {
	earlier := r.spec.Earlier
	if !r.job.Same || !r.hasImage() || earlier.Image == r.job.imageID() {
		return nil
	}
	err := fmt.Errorf("--same: the image %s has changed since run %s", r.image.Name, earlier.Run)
	return hint.Errorf(err, "remove --same to use the current image")
}

// pin calls [software.Image.Pin] once for each reference, so that all jobs of a session's client use the same image
// and the registry gets one request. C may be nil.
func (c *PackageCache) pin(img software.Image, warn func(string)) (software.Image, error) {
	if c == nil {
		return img.Pin("", warn)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if pinned, ok := c.images[img]; ok {
		return pinned, nil
	}
	pinned, err := img.Pin("", warn)
	if err != nil {
		return img, err
	}
	if c.images == nil {
		c.images = make(map[software.Image]software.Image)
	}
	c.images[img] = pinned
	return pinned, nil
}
