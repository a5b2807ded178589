package ec2test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed"
)

// tool returns the path of a program. If the program is missing and ZORILLA_TESTBED=install is set, tool
// runs the script install, with a directory in the user's cache as $1.
func tool(name, install string) (string, error) {
	if path, err := exec.LookPath(name); err == nil {
		return path, nil
	}
	cache, err := os.UserCacheDir()
	dir := filepath.Join(cache, "zorilla-testbed", name)
	path := filepath.Join(dir, "bin", name)
	if _, missing := os.Stat(path); err != nil || missing == nil || os.Getenv(testbed.Env) != "install" {
		return path, errors.Join(err, missing)
	}
	if out, err := exec.Command("sh", "-c", install, "install", dir).CombinedOutput(); err != nil {
		return "", fmt.Errorf("install %s: %w\n%s", name, err, out)
	}
	return path, nil
}

var metadataMock = sync.OnceValues(func() (string, error) {
	return tool("ec2-metadata-mock", `cd / && GOBIN=$1/bin go install github.com/aws/amazon-ec2-metadata-mock/cmd/ec2-metadata-mock@v1.13.0`)
})

// images lists all of the server's images. The fourth belongs to another owner, but has a name like
// Debian's.
const images = `[
{"ami_id": "ami-old", "name": "debian-12-amd64-20260901-2600", "owner_id": "136693071363", "architecture": "x86_64"},
{"ami_id": "ami-amd64", "name": "debian-13-amd64-20260801-2500", "owner_id": "136693071363", "architecture": "x86_64"},
{"ami_id": "ami-arm64", "name": "debian-13-arm64-20260801-2500", "owner_id": "136693071363", "architecture": "arm64"},
{"ami_id": "ami-untested", "name": "debian-14-amd64-20270801-2900", "owner_id": "136693071363", "architecture": "x86_64"},
{"ami_id": "ami-forged", "name": "debian-13-amd64-20990801-2500", "owner_id": "666666666666", "architecture": "x86_64"},
{"ami_id": "ami-gpu", "name": "Deep Learning Base OSS Nvidia Driver GPU AMI (Ubuntu 24.04) 20260801", "owner_id": "898082745236", "owner_alias": "amazon", "architecture": "x86_64"},
{"ami_id": "ami-fee", "name": "windows", "owner_id": "666666666666", "architecture": "x86_64", "platform": "windows"}]`

// motoScript runs the server until its standard input is closed, which happens when the test process
// exits.
const motoScript = `MOTO_AMIS_PATH=$(mktemp) && export MOTO_AMIS_PATH && echo "$2" >"$MOTO_AMIS_PATH" || exit
"$1" -H 127.0.0.1 -p 0 2>&1 &
exec >/dev/null
cat; kill $!; rm -f "$MOTO_AMIS_PATH"`

// moto returns the URL of the server that all tests of a process share. Each test uses its own account.
var moto = sync.OnceValues(func() (string, error) {
	path, err := tool("moto_server", `python3 -m venv "$1" && "$1/bin/pip" install -q 'moto[server]==5.2.1'`)
	if err != nil {
		return "", err
	}
	cmd := exec.Command("sh", "-c", motoScript, "moto", path, images)
	in, inErr := cmd.StdinPipe()
	out, outErr := cmd.StdoutPipe()
	if err := errors.Join(inErr, outErr, cmd.Start()); err != nil {
		return "", err
	}
	defer time.AfterFunc(3*time.Minute, func() { in.Close() }).Stop()
	address := regexp.MustCompile(`http://127\.0\.0\.1:\d+`)
	for lines := bufio.NewScanner(out); lines.Scan(); {
		if url := address.FindString(lines.Text()); url != "" {
			go func() {
				_, _ = io.Copy(io.Discard, out)
				_ = cmd.Wait()
			}()
			return url, nil
		}
	}
	return "", errors.New("moto_server did not start")
})
