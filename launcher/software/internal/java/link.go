// Package java implements the fallback for hosts without Java. It makes a runtime for them from a JDK on this
// machine, and determines which Java release a command needs.
//
// The runtime must behave as the JDK does here. It therefore has all modules, because reflection and service
// loaders hide which ones a program uses. It also has the JDK's current configuration and certificates, and
// the shared libraries that a distribution's JDK takes from the system.
package java

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes/native"
)

// ErrUnsuitable reports that no runtime for a host can be made from the user's Java.
var ErrUnsuitable = errors.New("your Java cannot be sent")

// linkTimeout limits the time that [JDK.Link] takes.
const linkTimeout = 10 * time.Minute

// A JDK is a Java development kit for Linux.
type JDK struct {
	// Glibc is N for the oldest glibc 2.N with which the runtime works.
	Glibc int

	home      string
	libraries []*native.File // the shared libraries from outside home
}

// CanLink reports whether the Java in the directory home has jlink. A JRE and Java 8 do not.
func CanLink(home string) bool {
	_, err := os.Stat(filepath.Join(home, "bin", "jlink"))
	return err == nil && filepath.IsAbs(home)
}

// Open examines the JDK in the directory home. The error matches [ErrUnsuitable] if it has no jlink.
func Open(home string) (*JDK, error) {
	if !CanLink(home) {
		return nil, fmt.Errorf("%w: %s has no jlink", ErrUnsuitable, home)
	}

	k := &JDK{home: home}
	paths := []string{filepath.Join(home, "bin", "java")}
	for _, dir := range []string{"lib", "lib/server"} {
		entries, _ := os.ReadDir(filepath.Join(home, dir)) // a missing directory has no libraries
		for _, e := range entries {
			if e.Type().IsRegular() && strings.HasSuffix(e.Name(), ".so") {
				paths = append(paths, filepath.Join(home, dir, e.Name()))
			}
		}
	}

	var binaries []*native.File
	for _, path := range paths {
		if f, err := native.Read(path); err == nil {
			binaries = append(binaries, f)
		}
	}

	found := native.NewLoader(home, "").Resolve(binaries)
	k.libraries = slices.DeleteFunc(found.Libraries, func(f *native.File) bool { return native.Contains(home, f.Path) })
	for _, f := range slices.Concat(binaries, k.libraries) {
		k.Glibc = max(k.Glibc, native.Glibc(&f.Binary))
	}
	return k, nil
}

// Link creates a runtime in the directory dir, which must not exist. The runtime refers to no file outside dir,
// except for glibc.
func (j *JDK) Link(ctx context.Context, tools tool.Runner, dir string) error {
	ctx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	list, err := run(ctx, tools, j.home, "java", "--list-modules")
	if err != nil {
		return err
	}

	_, err = os.Stat(filepath.Join(j.home, "jmods"))
	modules := linkableModules(list, err == nil)
	if _, err := run(ctx, tools, j.home, "jlink", "--add-modules", strings.Join(modules, ","), "--no-header-files", "--no-man-pages", "--output", dir); err != nil {
		return err
	}

	if err := j.copyConfiguration(dir); err != nil {
		return fmt.Errorf("copy the configuration of %s: %w", j.home, err)
	}
	for _, f := range j.libraries { // the RPATH of bin/java includes lib
		if err := replace(filepath.Join(dir, "lib", f.Name), f.Path); err != nil {
			return err
		}
	}

	// Create the archive of shared classes, which halves the time to start. The runtime also works without it.
	_, _ = run(ctx, tools, dir, "java", "-Xshare:dump")
	return ctx.Err()
}

// linkableModules returns the modules in the output of java --list-modules. Without the JDK's jmods directory,
// jlink cannot include itself or a module that depends on it.
func linkableModules(list string, hasJmods bool) (modules []string) {
	for _, word := range strings.Fields(list) {
		name, _, _ := strings.Cut(word, "@")
		if hasJmods || (name != "jdk.jlink" && name != "jdk.jpackage") {
			modules = append(modules, name)
		}
	}
	return modules
}

// copyConfiguration replaces the default configuration of the runtime in dir with the JDK's, which a
// distribution stores in /etc. It adds no other files, such as a password file, except for the certificates.
func (j *JDK) copyConfiguration(dir string) error {
	names := []string{"lib/security/cacerts", "lib/tzdb.dat"}
	for _, top := range []string{"conf", "lib/security"} {
		err := fs.WalkDir(os.DirFS(dir), top, func(name string, d fs.DirEntry, err error) error {
			if err == nil && !d.IsDir() {
				names = append(names, name)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	for _, name := range names {
		err := replace(filepath.Join(dir, name), filepath.Join(j.home, name))
		if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, fs.ErrPermission) {
			return err
		}
	}
	return nil
}

// replace replaces the file or symbolic link dst with the content of src.
func replace(dst, src string) error {
	data, err := os.ReadFile(src)
	if err != nil {
		return err
	}
	if err := os.Remove(dst); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return os.WriteFile(dst, data, 0o644)
}

// run runs a tool of the Java in the directory home, and returns its standard output.
func run(ctx context.Context, tools tool.Runner, home, program string, args ...string) (string, error) {
	out, err := tools.Run(ctx, tool.Command{
		Program: filepath.Join(home, "bin", program),
		Args:    args,
		Unset:   []string{"JAVA_TOOL_OPTIONS", "JDK_JAVA_OPTIONS", "_JAVA_OPTIONS"}, // they may start an agent or change the output
	})
	return string(out.Stdout), err
}
