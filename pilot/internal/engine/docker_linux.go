package engine

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/pilot/command"
)

// importTimeout is the timeout for copying an image into Docker's storage.
const importTimeout = 30 * time.Minute

// importImage copies the root directory into Docker's storage, because Docker cannot run a directory. A separate
// process does that, and removes the image when its standard input closes. The image is therefore also removed
// if the pilot is killed.
func (e *Engine) importImage(ctx context.Context) error {
	e.Image = "zorilla-" + strings.ToLower(rand.Text())
	cmd := exec.Command(e.Program, Subcommand, roleImport, e.Path, e.Root, e.Image)
	cmd.Dir = "/"
	cmd.Env = e.environ()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // schedulers kill the pilot's whole process group

	var output bytes.Buffer
	cmd.Stderr = &output
	stdin, stdinErr := cmd.StdinPipe()
	stdout, stdoutErr := cmd.StdoutPipe()
	if err := cmp.Or(stdinErr, stdoutErr); err != nil {
		return err
	}

	if err := cmd.Start(); err != nil {
		return err
	}

	remove := func() error {
		stdin.Close()
		if err := cmd.Wait(); err != nil { // the process has its own timeouts
			return failure(strings.TrimPrefix(output.String(), command.ErrorPrefix), err)
		}
		return nil
	}

	defer context.AfterFunc(ctx, func() { stdin.Close() })()
	if _, err := stdout.Read(make([]byte, 1)); err != nil {
		return cmp.Or(remove(), err)
	}
	e.removeImage = remove
	return nil
}

// importMain imports the directory root as an image, with Docker's command at path. It then writes one byte to
// standard output. When standard input closes, it removes the image.
func importMain(path, root, image string) error {
	signal.Ignore(unix.SIGTERM, unix.SIGINT, unix.SIGHUP, unix.SIGQUIT, unix.SIGUSR1, unix.SIGUSR2, unix.SIGXCPU, unix.SIGPIPE)
	inUse, release := context.WithCancel(context.Background())
	go func() {
		_, _ = io.Copy(io.Discard, os.Stdin) // an error also means that the pilot has gone
		release()
	}()
	if _, err := runDocker(inUse, stopTimeout, nil, path, "version", "--format={{.Server.Version}}"); err != nil {
		return err
	}
	err := copyImage(inUse, path, root, image)
	if err == nil {
		_, _ = os.Stdout.Write([]byte{0})
		<-inUse.Done()
	}
	return cmp.Or(err, removeImage(path, image))
}

// copyImage pipes an archive of root to "docker import". If ctx ends, it stops only tar. The daemon would
// continue without its client, and could create the image after the removal.
func copyImage(ctx context.Context, path, root, image string) error {
	tar := exec.CommandContext(ctx, "tar", "-c", "-f", "-", "--numeric-owner", "-C", root, ".")
	var output bytes.Buffer
	tar.Stderr = &output
	archive, err := tar.StdoutPipe()
	if err == nil {
		err = tar.Start()
	}
	if err != nil {
		return err
	}
	_, err = runDocker(context.WithoutCancel(ctx), importTimeout, archive, path, "import", "-", image)
	archive.Close() // ends tar if Docker has failed
	if tarErr := tar.Wait(); err == nil && tarErr != nil {
		return failure(output.String(), tarErr)
	}
	return err
}

// removeImage removes the image and its containers, if they exist. It retries, because the daemon may be removing
// a container itself.
func removeImage(path, image string) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopTimeout)
	defer cancel()
	docker := func(args ...string) (string, error) { return runDocker(ctx, stopTimeout, nil, path, args...) }
	for {
		// A container remains if its client was killed before it could start the container.
		if ids, _ := docker("ps", "--all", "--quiet", "--filter=label="+image); ids != "" {
			_, _ = docker(append([]string{"rm", "--force"}, strings.Fields(ids)...)...) // rmi reports a failure
		}
		id, err := docker("images", "--quiet", image)
		if err == nil && id != "" {
			_, err = docker("rmi", image)
		}
		if err == nil {
			return nil
		}
		if !backoff.Sleep(ctx, 200*time.Millisecond) {
			return fmt.Errorf("remove Docker's image %s: %w", image, err)
		}
	}
}

// runDocker runs Docker's command at path, and returns its standard output.
func runDocker(ctx context.Context, timeout time.Duration, stdin io.Reader, path string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, path, args...)
	cmd.Stdin = stdin
	cmd.WaitDelay = time.Second
	output, err := cmd.Output()
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		return "", failure(string(exit.Stderr), cmp.Or(ctx.Err(), err))
	}
	return strings.TrimSpace(string(output)), err
}
