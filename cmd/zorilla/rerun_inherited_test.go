package main

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/urfave/cli/v3"

	"github.com/zorilla-grid/zorilla/launcher/workload"
)

func requestOf(t *testing.T, args []string) (r workload.Request) {
	t.Helper()
	flags := jobFlags(&r)
	app := &cli.Command{Flags: flags.definitions(), DisableSliceFlagSeparator: true, Action: func(_ context.Context, c *cli.Command) error {
		r.Spec.Command = c.Args().Slice()
		return flags.apply(c)
	}}
	if err := app.Run(t.Context(), append([]string{"run"}, args...)); err != nil {
		t.Fatalf("%q: %v", args, err)
	}
	return r
}

func TestArgumentsInvertEveryFlag(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := os.WriteFile("data", nil, 0o600); err != nil {
		t.Fatal(err)
	}
	want := strings.Fields(`--site a --site b --sites s.toml --set a.queue=long --session s --new --max-cost 0.125 --lease 1d2h
		--upload-limit 5MB/s --listen h:1 --pilot p --array 1-3 --each *.csv --table t.csv --grid x=1,2 --jobs 2 --max-fails 3
		--as-data --pack-logs --workers 4 --min 2 --once --network job --share 80 --share 81 --gang-wait 1.5s --on-failure cancel --cores 2
		--memory 512MiB..4GB --gpus a100:0.25 --disk 1500MB --walltime 1h30m --retries 0 --dir d --input data:copy:ro
		--input a:/data --input https://example.org/f#sha256=` + strings.Repeat("0", 64) + `:g --stdin in --return *.out --out res
		--live *.log --checkpoint *.ckpt --env A=1 --packages none --with r-base --build --runtime jvm --jvm-opt -Xss1m --sandbox
		--allow-network --allow-shell --bind /a --guests --trust-guests --image docker://x --entrypoint sh --name n --on-end true`)

	r := requestOf(t, want)
	flags := jobFlags(&r)
	if got := flags.arguments(); !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	for _, f := range flags {
		if !slices.Contains(want, "--"+f.name()) {
			t.Errorf("the test lacks --%s", f.name())
		}
	}
	if got := jobFlags(new(workload.Request)).arguments(); got != nil {
		t.Errorf("an empty request has the flags %q", got)
	}
}

func TestRunCommandHasNoSecrets(t *testing.T) {
	r := requestOf(t, []string{"--array", "1", "--env", "A=secret", "--on-end", "secret", "--set", "setup=secret", "B=secret ./sim {}"})
	got := strings.Join(runCommandOf(r), " ")
	if strings.Contains(got, "secret") || !strings.Contains(got, "./sim {}") {
		t.Errorf("got %s", got)
	}
}
