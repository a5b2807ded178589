package runner

import (
	"context"
	"os/exec"
)

const scriptEnding = ".cmd"

func shell(ctx context.Context, file string) *exec.Cmd {
	return exec.CommandContext(ctx, "cmd", "/d", "/q", "/c", file)
}

// wipe has nothing to do: other users do not see the arguments of a process.
func wipe(string) {}
