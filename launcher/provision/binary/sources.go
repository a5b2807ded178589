package binary

import (
	"context"
	"debug/buildinfo"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// envPilot is the environment variable that holds the path of a pilot binary.
const envPilot = "ZORILLA_PILOT"

// installHint is the advice for a user whose program lacks a pilot or a backend.
const installHint = "install a complete Zorilla: in a clone of its repository, run go run ./cmd/zorilla-release install"

// errAbsent means that a source has no pilot binary at all, as opposed to one that cannot be used.
var errAbsent = errors.New("no pilot binary in this source")

// LocalName is the program name under which this program acts as the pilot.
const LocalName = "zorilla-pilot"

//go:embed embedded
var embedded embed.FS

// hasEmbeddedPilots reports whether this program is part of an installation or a release.
func hasEmbeddedPilots() bool {
	pilots, _ := fs.Glob(embedded, "embedded/*.gz")
	return len(pilots) > 0
}

// search tries all sources of pilot binaries in order.
func (f *Finder) search(ctx context.Context, platform string) (*Binary, error) {
	if err := checkPlatform(platform); err != nil {
		return nil, err
	}

	if path, from := f.explicit(); path != "" {
		b, err := accept(inspectFile(path, platform))
		if err != nil {
			// Do not silently replace the binary that the user asked for.
			return nil, &NotFoundError{platform, fmt.Errorf("the file %s cannot be used: %w", from, err)}
		}
		b.Source = from
		return b, nil
	}

	errs := []error{errors.New("this program was built without one")}
	for _, source := range f.sources() {
		b, err := accept(source.find(ctx, platform))
		if err == nil {
			b.Source = source.name
			return b, nil
		}
		if !errors.Is(err, errAbsent) {
			errs = append(errs, fmt.Errorf("%s: %w", source.name, err))
		}
		if ctx.Err() != nil {
			break
		}
	}
	return nil, &NotFoundError{platform, hint.Errorf(errors.Join(errs...), installHint)}
}

// A source is one place where a pilot binary may be found.
type source struct {
	name string
	find func(ctx context.Context, platform string) (*Binary, error)
}

// sources returns the sources to try after an explicit path, in order.
func (f *Finder) sources() []source {
	sources := []source{
		{"embedded in this program", f.embedded},
		{"cache", f.cached},
		{"build from source", f.built},
	}
	if f.opts.Self {
		return append(sources, source{"beside this program", f.beside}, source{"this program itself", f.self})
	}
	return append(sources, source{"beside this program or on the PATH", f.installed})
}

var errNotStatic = errors.New("the binary is not statically linked (CGO_ENABLED=0)")

// accept rejects a Linux binary that is not static, because it might not run at the site. It passes a
// non-nil err through.
func accept(b *Binary, err error) (*Binary, error) {
	if err != nil {
		return nil, err
	}
	if strings.HasPrefix(b.Platform, "linux/") && !b.Static {
		return nil, errNotStatic
	}
	return b, nil
}

func checkPlatform(platform string) error {
	invalid := func(c rune) bool { return (c < 'a' || c > 'z') && (c < '0' || c > '9') }
	goos, goarch, ok := strings.Cut(platform, "/")
	for _, s := range []string{goos, goarch} {
		if s == "" || strings.ContainsFunc(s, invalid) {
			ok = false
		}
	}
	if !ok {
		return fmt.Errorf(`invalid platform %q: want OS/ARCH, such as "linux/amd64"`, platform)
	}
	return nil
}

// fileName returns the platform as part of a file name.
func fileName(platform string) string { return strings.ReplaceAll(platform, "/", "-") }

// explicit returns the path that the user gave, if any, and a description of the flag or variable that
// gave it.
func (f *Finder) explicit() (path, from string) {
	if f.opts.Pilot != "" {
		return f.opts.Pilot, "given by --pilot"
	}
	return os.Getenv(envPilot), "given by $" + envPilot
}

// embedded returns the binary that a release embedded in this program.
func (f *Finder) embedded(_ context.Context, platform string) (*Binary, error) {
	packed, err := embedded.ReadFile("embedded/" + fileName(platform) + ".gz")
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errAbsent
	}
	if err != nil {
		return nil, err
	}
	return unpack(packed, platform)
}

// cached returns the binary from the user's cache.
func (f *Finder) cached(_ context.Context, platform string) (*Binary, error) {
	path, err := f.cachePath(platform)
	if err != nil {
		return nil, err
	}
	b, err := inspectFile(path, platform)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, errAbsent
	}
	if err != nil {
		return nil, err
	}
	touch(path)
	return b, nil
}

// beside returns the pilot in this program's directory, which is where building all commands at once puts
// it. The build information of both programs must name the same sources.
func (f *Finder) beside(_ context.Context, platform string) (*Binary, error) {
	self, err := os.Executable()
	if err == nil {
		self, err = filepath.EvalSymlinks(self)
	}
	if err != nil {
		return nil, err
	}

	path := filepath.Join(filepath.Dir(self), LocalName)
	if _, err := os.Stat(path); errors.Is(err, fs.ErrNotExist) {
		return nil, errAbsent
	}

	theirs, err := buildinfo.ReadFile(path)
	if err != nil {
		return nil, err
	}
	ours, ok := debug.ReadBuildInfo()
	if !ok || theirs.Path != pilotPackage || revision(theirs) != revision(ours) {
		return nil, fmt.Errorf("%s was built from a different revision than this program", path)
	}
	return inspectFile(path, platform)
}

// revision identifies the source code that a program was built from, as far as the build recorded it.
func revision(info *debug.BuildInfo) string {
	text := info.Main.Path + " " + info.Main.Version
	for _, s := range info.Settings {
		if strings.HasPrefix(s.Key, "vcs.") {
			text += " " + s.Key + "=" + s.Value
		}
	}
	return text
}

// self returns this program, which acts as the pilot under the name [LocalName].
func (f *Finder) self(_ context.Context, platform string) (*Binary, error) {
	if platform != runtime.GOOS+"/"+runtime.GOARCH {
		return nil, errAbsent
	}
	path, err := os.Executable()
	if err != nil {
		return nil, err
	}
	b, err := accept(inspectFile(path, platform))
	if errors.Is(err, errNotStatic) {
		return nil, errAbsent // not an error: a plain go build links dynamically wherever a C compiler is installed
	}
	return b, err
}

// Local returns the path of a pilot for this machine. The pilot need not be static. Unlike
// [Finder.Find], Local builds one only as a last resort, and never with Options.Self.
//
// A program acts as the pilot only under the name zorilla-pilot, so Local may create a link of that
// name in dir. That directory must be the caller's own, and the caller removes the link. On Windows it creates
// no link, so the caller must start the pilot with [LocalCommand].
func (f *Finder) Local(ctx context.Context, dir string) (string, error) {
	platform := runtime.GOOS + "/" + runtime.GOARCH

	if path, from := f.explicit(); path != "" {
		path, err := filepath.Abs(path)
		if err == nil {
			err = runnable(path, platform)
		}
		if err != nil {
			return "", &NotFoundError{platform, fmt.Errorf("the file %s cannot be used: %w", from, err)}
		}
		return path, nil
	}

	// Check only the headers of a cached binary. The same user created the cache and this program on this
	// machine, so the slow inspection of the whole file is unnecessary.
	if path, err := f.cachePath(platform); err == nil {
		if runnable(path, platform) == nil {
			return path, nil
		}
		if b, err := f.embedded(ctx, platform); err == nil {
			if err := store(path, b.copyTo); err == nil {
				return path, nil
			}
		}
	}

	program, err := f.localProgram(ctx, platform)
	if err != nil {
		return "", err
	}

	if runtime.GOOS == "windows" {
		return program, nil
	}

	link := filepath.Join(dir, LocalName)
	target, err := os.Readlink(link)
	if err == nil && target != program { // the run's first launcher was installed elsewhere, and may be another version
		os.Remove(link)
	}
	err = os.Symlink(program, link)
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return "", &NotFoundError{platform, err}
	}
	return link, nil
}

// LocalCommand returns the start of the command line for the pilot that [Finder.Local] has returned.
//
// On Windows the pilot's name is the first argument. A symbolic link needs a privilege there. A hard link cannot be
// made on another drive, and cannot be removed while the program runs.
func LocalCommand(pilot string) []string {
	if runtime.GOOS == "windows" {
		return []string{pilot, LocalName}
	}
	return []string{pilot}
}

// localProgram returns the path of a program that can be the pilot on this machine.
func (f *Finder) localProgram(ctx context.Context, platform string) (string, error) {
	if f.opts.Self {
		return os.Executable()
	}
	path, err := firstInstalled(func(path string) (string, error) { return path, runnable(path, platform) })
	if err == nil {
		return path, nil
	}
	b, err := f.Find(ctx, platform)
	if err != nil {
		return "", err
	}
	if b.Path == "" {
		return "", hint.Errorf(errors.New("the embedded pilot cannot be written to the cache"), "set XDG_CACHE_HOME to a writable directory")
	}
	return b.Path, nil
}

// runnable returns an error unless path is an executable for the platform. It reads only the file's
// headers.
func runnable(path, platform string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()

	info, err := f.Stat()
	switch {
	case err != nil:
		return err
	case !info.Mode().IsRegular():
		return fmt.Errorf("%s is not a regular file", path)
	case runtime.GOOS != "windows" && info.Mode().Perm()&0o100 == 0:
		return hint.Errorf(fmt.Errorf("%s is not executable", path), "run chmod +x %s", path)
	}

	is, _, err := platformOf(f)
	if err == nil && is != platform {
		err = wrongPlatform(is, platform)
	}
	if err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	return nil
}
