package record

import (
	"context"
	"os/exec"
)

const scriptExtension = ".cmd"

func scriptCommand(ctx context.Context, file string) *exec.Cmd {
	return exec.CommandContext(ctx, "cmd", "/d", "/q", "/c", file)
}
