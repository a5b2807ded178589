package jobscript

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file handles the options that the plugin Pyxis adds to sbatch.

const keyImage = "container image"

// containerImage handles --container-image.
func containerImage(r *reader, value string) {
	image := form[string]{
		parse:    pyxisImage,
		show:     func(s string) string { return s },
		expected: `a file, IMAGE[:TAG] or REGISTRY\#IMAGE[:TAG]; in a directive, a # without a backslash starts a comment`,
	}
	set(r, &r.Image, image, value, keyImage, FlagImage)
}

// pyxisImage converts a path or [docker://][USER@][REGISTRY#]IMAGE[:TAG] to a value for --image. It drops USER,
// because the login comes from Docker's configuration.
func pyxisImage(value string) (string, bool) {
	name, isReference := strings.CutPrefix(value, "docker://")
	isFile := strings.IndexAny(name, "/.~") == 0 || strings.Contains(name, ":/") || slices.Contains([]string{".sqsh", ".sif", ".tar"}, path.Ext(name))
	if isFile && !isReference {
		return value, placeholderWarning(value) == ""
	}
	if _, rest, ok := strings.Cut(name, "@"); ok && !strings.HasPrefix(rest, "sha256:") {
		name = rest
	}
	name = strings.Replace(name, "#", "/", 1)
	repository, _, _ := strings.Cut(name, ":")
	onlyRegistry := !strings.Contains(name, "/") && strings.Contains(repository, ".")
	return "docker://" + name, name != "" && !onlyRegistry && placeholderWarning(name) == ""
}

// obeyedMountOptions lists the options of a mount that Zorilla applies, or that describe all its mounts.
var obeyedMountOptions = []string{"", "ro", "rw", "bind", "rbind", "private", "rprivate", "x-create=auto", "x-create=dir", "x-create=file"}

// containerMounts handles --container-mounts, whose value is a list of SOURCE[:TARGET[:FLAG+FLAG...]].
func containerMounts(r *reader, list string) {
	r.each("--container-mounts=", strings.Split(list, ","), func(_, _, mount string) {
		fields := strings.SplitN(mount, ":", 3)
		var dropped []string
		if len(fields) == 3 {
			mount = fields[0] + ":" + fields[1]
			options := strings.Split(fields[2], "+")
			if slices.Contains(options, "ro") {
				mount += ":ro"
			}
			dropped = slices.DeleteFunc(options, func(option string) bool { return slices.Contains(obeyedMountOptions, option) })
		}

		if bind, err := wire.ParseBind(mount); err != nil || bind.InProject() || placeholderWarning(mount) != "" {
			r.refuse("%s", cmp.Or(placeholderWarning(mount), hint.Add("expected absolute paths on the workers' hosts, as in /data:/mnt:ro",
				"remove a mount of your project, because the script starts in its copy of the project")))
			return
		}
		r.Binds = append(r.Binds, mount)
		directive := r.record(Applied, "same as --bind "+mount+", if the job has an image and no sandbox")
		if len(dropped) > 0 {
			directive.Warning = "--container-mounts: " + mount + " is mounted without " + strings.Join(dropped, "+") + ", because only ro and rw are supported"
		}
	})
}

// containerEntrypoint returns the handler of --container-entrypoint or --no-container-entrypoint.
func containerEntrypoint(runs bool) handler {
	return func(r *reader, _ string) {
		r.RunEntrypoint = runs
		r.SkipEntrypoint = !runs
		if runs {
			r.record(Applied, "the image's entry point runs the script")
		} else {
			r.record(Applied, "the image's entry point does not run")
		}
	}
}

// leftOut returns a handler for an option that would change the container. The user gets a warning.
func leftOut(why string) handler {
	return func(r *reader, _ string) {
		name, _, _ := strings.Cut(strings.Fields(r.text)[0], "=")
		r.record(NotApplicable, why).Warning = name + " is left out: " + why
	}
}
