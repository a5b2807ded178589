package e2e

import (
	"path/filepath"
	"strings"
)

// Commands describes the site with which [Bench.WantCommands] runs the program zorilla.
type Commands struct {
	Address  string   // the argument of "zorilla sites add"
	Settings []string // its values of --set
	URL      string   // the URL that it must write into the sites file
	Title    string   // the scheduler's name, which "zorilla sites check" must print
	Plan     string   // a part of the submission, which "zorilla plan" must print
}

// WantCommands adds a site to a new sites file, checks it, plans and runs a job there, and reads the receipt. The
// backend's credentials must be in b.Home.
func (b *Bench) WantCommands(c Commands) {
	b.T.Helper()
	programs := BuildPrograms(b.T)
	zorilla := func(want string, args ...string) {
		b.T.Helper()
		cmd := b.Net.Command(b.T.Context(), append([]string{filepath.Join(programs, "zorilla")}, args...)...)
		cmd.Dir = b.Dir
		cmd.Env = []string{
			"PATH=/usr/bin:/bin",
			"HOME=" + b.Home,
			"XDG_CONFIG_HOME=" + filepath.Join(b.Home, "config"),
			"XDG_STATE_HOME=" + filepath.Join(b.Home, "state"),
			"ZORILLA_PILOT=" + filepath.Join(programs, "zorilla-pilot"),
		}
		out, err := cmd.CombinedOutput()
		b.T.Logf("zorilla %s\n%s", strings.Join(args, " "), out)
		if err != nil || !strings.Contains(string(out), want) {
			b.T.Fatalf("got error %v, want success and output that contains %q", err, want)
		}
	}
	add := []string{"sites", "add", "added", c.Address}
	for _, setting := range c.Settings {
		add = append(add, "--set", setting)
	}
	app := b.Script("echo $((6 * 7))nd\n")
	zorilla(c.URL, add...)
	zorilla(c.Title, "sites", "check")
	zorilla(c.Plan, "plan", "--scripts", app)
	zorilla("42nd", "run", app)
	zorilla(c.URL, "receipt", "zorilla-last") // fails if something may be left
}
