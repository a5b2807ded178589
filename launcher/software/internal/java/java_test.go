//go:build unix

package java

import (
	"archive/zip"
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

func write(t *testing.T, path, text string) {
	t.Helper()
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte(text), 0o700)); err != nil {
		t.Fatal(err)
	}
}

func TestNeededRelease(t *testing.T) {
	dir := t.TempDir()
	class := func(release byte) string { return "\xca\xfe\xba\xbe\x00\x00\x00" + string(rune(44+release)) }
	var jar bytes.Buffer
	w := zip.NewWriter(&jar)
	for name, text := range map[string]string{"META-INF/MANIFEST.MF": "Main-Class: org.App\n", "org/App.class": class(21)} {
		f, _ := w.Create(name) // writes to a buffer cannot fail
		f.Write([]byte(text))
	}
	w.Close()
	write(t, dir+"/app.jar", jar.String())
	write(t, dir+"/Main.class", class(11))
	write(t, dir+"/jdk/release", `JAVA_VERSION="17.0.2"`)
	file := func(word string) string { return filepath.Join(dir, word) }
	jars := func(word string) []string { return command.JarsIn(file(word)) }
	for args, want := range map[string]int{
		"-cp ./* org.App":           21,
		"-p . -m app/org.App":       21,
		"-version":                  1,
		"-Xmx1g Main in.java":       11,
		"-cp none:app.jar org.App":  21,
		"-jar app.jar Main":         21,
		"-jar none.jar":             1,
		"--enable-preview Foo.java": 17,
	} {
		if got := NeededRelease(strings.Fields(args), file, jars, dir+"/jdk/bin/java"); got != want {
			t.Errorf("java %s needs release %d, want %d", args, got, want)
		}
	}
}

func TestReleaseToSend(t *testing.T) {
	for _, c := range []struct{ needed, user, want int }{{11, 22, 22}, {19, 17, 21}, {8, 0, 8}, {1, 0, 25}, {26, 17, 26}} {
		if got := ReleaseToSend(c.needed, c.user); got != c.want {
			t.Errorf("ReleaseToSend(%d, %d) = %d, want %d", c.needed, c.user, got, c.want)
		}
	}
}

// The runtime gets the JDK's configuration from behind symbolic links, but no password file.
func TestLink(t *testing.T) {
	home := t.TempDir()
	etc := t.TempDir()
	out := filepath.Join(t.TempDir(), "runtime")
	write(t, home+"/bin/java", "#!/bin/sh\necho java.base@25 java.sql@25 jdk.jlink@25 jdk.jpackage@25\n")
	write(t, home+"/bin/jlink", `#!/bin/sh
mkdir -p "$6/conf" "$6/lib/security" && echo "$2" >"$6/modules" && echo default >"$6/conf/java.security"`)
	write(t, home+"/conf/java.security", "changed")
	write(t, home+"/conf/jmxremote.password", "secret")
	write(t, etc+"/cacerts", "certificates")
	if err := errors.Join(os.MkdirAll(home+"/lib/security", 0o700), os.Symlink(etc+"/cacerts", home+"/lib/security/cacerts")); err != nil {
		t.Fatal(err)
	}
	kit, err := Open(home)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(kit.Link(t.Context(), tool.Runner{}, out), os.Remove(etc+"/cacerts")); err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, name := range []string{"modules", "conf/java.security", "conf/jmxremote.password", "lib/security/cacerts"} {
		data, _ := os.ReadFile(filepath.Join(out, name)) // a missing file is empty
		got = append(got, string(data))
	}
	if want := []string{"java.base,java.sql\n", "changed", "", "certificates"}; !slices.Equal(got, want) {
		t.Errorf("the runtime has %q, want %q", got, want)
	}
	if _, err := Open(etc); !errors.Is(err, ErrUnsuitable) {
		t.Errorf("Open of a directory without jlink: %v", err)
	}
}

// A JDK without jmods links from its own image, and its jlink then refuses some modules.
func TestLinkWithoutJmods(t *testing.T) {
	if testing.Short() {
		t.Skip("jlink takes several seconds")
	}
	kit, err := Open(jdkWithoutJmods(t))
	if err != nil {
		t.Fatal(err)
	}

	dir := filepath.Join(t.TempDir(), "runtime")
	if err := kit.Link(t.Context(), tool.Runner{}, dir); err != nil {
		t.Fatal(err)
	}
	if list, err := run(t.Context(), tool.Runner{}, dir, "java", "--list-modules"); err != nil || !strings.Contains(list, "java.sql@") {
		t.Errorf("the runtime lists the modules %q, %v; want java.sql among them", list, err)
	}
}

// jdkWithoutJmods returns the directory of an installed JDK that can link without jmods, or skips the test.
func jdkWithoutJmods(t *testing.T) string {
	t.Helper()
	skip.UnlessLinux(t, "runtimes are made from a JDK for Linux")
	homes, _ := filepath.Glob("/usr/lib/jvm/*") // the pattern is valid
	for _, home := range append(homes, os.Getenv("JAVA_HOME")) {
		if _, err := os.Stat(filepath.Join(home, "jmods")); err == nil || !CanLink(home) {
			continue
		}
		if help, _ := run(t.Context(), tool.Runner{}, home, "jlink", "--help"); strings.Contains(help, "run-time image enabled") {
			return home
		}
	}
	t.Skip("needs a JDK that can link without jmods, such as Temurin 25, in JAVA_HOME or /usr/lib/jvm")
	return ""
}
