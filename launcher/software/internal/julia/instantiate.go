package julia

import (
	"context"
	_ "embed"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

var (
	//go:embed instantiate.jl
	instantiateScript string

	// InstallScript is the Julia program that installs and precompiles the packages on a host. Its first
	// lines describe its use.
	//
	//go:embed install.jl
	InstallScript string
)

// A Request describes the work of [Installation.Instantiate].
type Request struct {
	Tools        tool.Runner
	Environments []*Environment
	// Triplet names the platform of the artifacts, such as "x86_64-linux-gnu".
	Triplet string
	Build   bool   // run the build scripts of the packages that are downloaded
	Dir     string // the command's directory
	Depot   string // a depot that receives the downloads
	Temp    string // an empty directory, which the caller removes
}

// A Result lists the directories that a host needs.
type Result struct {
	// Dirs maps the slash-separated paths of packages and artifacts in a depot to directories on this machine.
	Dirs map[string]string
	// Unavailable lists the lazy artifacts that could not be downloaded, as PACKAGE/ARTIFACT.
	Unavailable []string
	// Selectors lists the packages that chose their artifacts by running code on this machine.
	Selectors []string
}

// instantiateTimeout limits [Installation.Instantiate], which may download several gigabytes.
const instantiateTimeout = 2 * time.Hour

// Instantiate lets Julia download the packages and artifacts that the user's depots lack. An environment
// without a manifest is resolved first, and then has the resulting packages.
func (in *Installation) Instantiate(ctx context.Context, r Request) (*Result, error) {
	output := filepath.Join(r.Temp, "result.toml")
	depots := strings.Join(append([]string{r.Depot}, in.Depots...), "\n")
	args := []string{"--startup-file=no", "--color=no", "-O0", "-e", instantiateScript, output, depots, r.Triplet, strconv.FormatBool(r.Build)}
	for i, e := range r.Environments {
		dir := filepath.Join(r.Temp, strconv.Itoa(i))
		if err := e.dependenciesOnly().copyTo(dir); err != nil {
			return nil, err
		}
		args = append(args, dir, e.Dir())
	}

	if err := in.shareLogins(r.Depot); err != nil {
		return nil, err
	}

	_, err := r.Tools.Run(ctx, tool.Command{
		Program: in.Command[0],
		Args:    slices.Concat(in.Command[1:], args),
		Dir:     r.Dir,
		Env:     []string{"TMPDIR=" + r.Temp, "JULIA_PKG_PRECOMPILE_AUTO=0", "JULIA_LOAD_PATH=@" + string(os.PathListSeparator) + "@stdlib"},
		Timeout: instantiateTimeout,
	})
	if err != nil {
		return nil, err
	}

	for i, e := range r.Environments {
		resolved := firstFile(filepath.Join(r.Temp, strconv.Itoa(i)), ManifestName)
		if e.Manifest != "" || resolved == "" {
			continue
		}
		if err := e.readManifest(resolved, os.ReadFile); err != nil {
			return nil, err
		}
	}

	data, err := os.ReadFile(output)
	if err != nil {
		return nil, err
	}
	result := new(Result)
	return result, toml.Unmarshal(data, result)
}

// copyTo writes the environment's files to a new directory on this machine.
func (e *Environment) copyTo(dir string) error {
	unchanged := func(s string) string { return s }
	files, err := e.encode(unchanged, unchanged)
	if err != nil {
		return err
	}
	if err := os.Mkdir(dir, 0o700); err != nil {
		return err
	}
	for name, data := range files {
		if err := os.WriteFile(filepath.Join(dir, name), data, 0o600); err != nil {
			return err
		}
	}
	return nil
}

// shareLogins links the user's logins for package servers into a depot, because Julia reads them only from
// its first depot.
func (in *Installation) shareLogins(depot string) error {
	link := filepath.Join(depot, "servers")
	os.Remove(link) // the user may have had another depot
	if err := os.MkdirAll(depot, 0o700); err != nil {
		return err
	}
	if own := in.InDepot("servers"); own != "" {
		os.Symlink(own, link) //nolint:errcheck // without the link, Julia reports that a server needs a login
	}
	return nil
}

// credentials matches the user name and password in a URL.
var credentials = lazyregexp.New(`://[^/\s]+@`)
