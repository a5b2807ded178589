package isolation_test

import (
	"encoding/base64"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/bcrypt"

	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/provision/binary"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/pilot/image/imagetest"
)

// requireImageTools skips the test unless slow tests are wanted, and gives it an empty cache.
func requireImageTools(t *testing.T, debianPackages ...string) {
	t.Helper()
	long.Require(t)
	testbed.Require(t, append(debianPackages, "busybox-static")...)
	finder := binary.New(binary.Options{}) // builds the pilot before Go's cache is hidden
	t.Cleanup(func() { finder.Close() })
	pilot, err := finder.Find(t.Context(), "linux/"+runtime.GOARCH)
	if err != nil {
		t.Fatal(err)
	}
	t.Setenv("ZORILLA_PILOT", pilot.Path)
	t.Setenv("XDG_CACHE_HOME", t.TempDir())
}

// imageTool runs a shell command line in dir, with args as $1 and so on, and returns its output.
func imageTool(t *testing.T, dir, line string, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "sh", append([]string{"-ec", line, "sh"}, args...)...)
	cmd.Dir = dir
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", line, err, stderr.String())
	}
	return strings.TrimSpace(string(out))
}

// busyboxImage returns an image with Debian's busybox and further layers. Its file /motto has the given content.
func busyboxImage(t *testing.T, motto string, layers ...[]byte) imagetest.Image {
	t.Helper()
	busybox, err := os.ReadFile("/bin/busybox")
	if err != nil {
		t.Fatal(err)
	}
	base := imagetest.Tar(imagetest.File("bin/busybox", string(busybox)).WithMode(0o755), imagetest.Symlink("bin/cat", "busybox"), imagetest.Symlink("bin/sh", "busybox"))
	layers = append(append([][]byte{base}, layers...), imagetest.Tar(imagetest.File("motto", motto)))
	return imagetest.Image{Env: []string{"PATH=/bin"}, Layers: layers}
}

// randomLayer returns a layer with one incompressible file.
func randomLayer(name string, size int) []byte {
	var seed [32]byte
	copy(seed[:], name)
	data := make([]byte, size)
	rand.NewChaCha8(seed).Read(data)
	return imagetest.Tar(imagetest.File(name, string(data)))
}

func imageArchive(t *testing.T, img imagetest.Image) string {
	t.Helper()
	return imagetest.WriteFile(t, "image.tar", imagetest.Tar(imagetest.Docker(img)...))
}

// mottoJob returns a job whose workers print the file /motto of an image.
func mottoJob(t *testing.T, name string, workers int) workload.Job {
	t.Helper()
	spec := workload.Spec{Dir: t.TempDir(), Image: name, Command: []string{"cat", "/motto"}, Workers: workers, JobOptions: workload.JobOptions{Network: wire.NetworkHost}}
	job, err := workload.Resolve(workload.FullSpec{Spec: spec}, workload.Target{Remote: true})
	if err != nil {
		t.Fatal(err)
	}
	return *job
}

func wantMotto(t *testing.T, b *e2e.Bench, r runner.Result, want string) {
	t.Helper()
	e2e.WantOK(t, r)
	if got := b.Stdout(r, 0); got != want {
		t.Errorf("the worker printed %q, want %q", got, want)
	}
}

// wantImageFailure checks that a run has failed, and that its error or events contain the given data.
func wantImageFailure(t *testing.T, r runner.Result, events []record.Event, data string) {
	t.Helper()
	if text := fmt.Sprintf("%v %+v", r.Err, events); r.Exit == 0 || !strings.Contains(text, data) {
		t.Errorf("got exit status %d, want a failure that names %s: %s", r.Exit, data, text)
	}
}

// debianLayout is a script that creates the OCI layout "layout" from the files of some installed Debian packages.
// Umoci computes the second layer, with its whiteouts.
const debianLayout = `
umoci init --layout layout
umoci new --image layout:base
umoci unpack --image layout:base bundle
mkdir -p bundle/rootfs/usr/bin bundle/rootfs/usr/lib bundle/rootfs/usr/sbin bundle/rootfs/usr/lib64
for dir in bin lib sbin lib64; do ln -s usr/$dir bundle/rootfs/$dir; done
dpkg -L libc6 dash coreutils perl-base passwd gzip tzdata | grep '^/' | grep -vxE '/(\.|bin|lib|sbin|lib64)' |
	tar -c --no-recursion --ignore-failed-read -T - | tar -x --keep-directory-symlink -C bundle/rootfs
umoci repack --refresh-bundle --image layout:base bundle
cd bundle/rootfs
find usr/share/doc usr/bin/tac -delete
echo changed >usr/bin/tr
ln usr/bin/cat usr/bin/dog
mkdir closed && echo secret >closed/file && chmod 0 closed/file && chmod 555 closed
cd ../..
umoci repack --image layout:base bundle
`

// Zorilla unpacks the same files as umoci and Apptainer, apart from the documented changes of modes.
func TestImageTrees(t *testing.T) {
	requireImageTools(t, "umoci", "skopeo", "tzdata")
	apptainer := testbed.Conda(t, "apptainer", "apptainer")
	t.Setenv("PATH", filepath.Join(apptainer, "bin")+":"+os.Getenv("PATH"))
	dir := t.TempDir()
	t.Setenv("HOME", dir)
	imageTool(t, dir, debianLayout+`
		umoci unpack --image layout:base umoci
		skopeo copy -q oci:layout:base docker-archive:docker.tar
		skopeo copy -q --dest-compress-format zstd oci:layout:base oci-archive:zstd.tar
		apptainer -q build image.sif docker-archive:docker.tar
		apptainer -q sif dump "$(apptainer sif list image.sif | awk '/Squashfs/ {print $1}')" image.sif >squashfs
		unsquashfs -q -n -d apptainer squashfs
		find umoci/rootfs apptainer -type d -exec chmod u+rwx,ug-s {} + -o -type f -exec chmod u+r,ug-s {} +`)
	const details = `find . -type f -printf '%p %n %Ts\n' | sort`
	for source, reference := range map[string]string{"layout": "umoci/rootfs", "docker.tar": "umoci/rootfs", "zstd.tar": "umoci/rootfs", "image.sif": "apptainer"} {
		tree := t.TempDir()
		began := time.Now()
		if err := image.Install(filepath.Join(dir, source), tree, t.TempDir(), 0); err != nil {
			t.Fatalf("%s: %v", source, err)
		}
		took := time.Since(began)
		root, _, err := image.Installed(tree)
		if err != nil {
			t.Fatal(err)
		}
		reference = filepath.Join(dir, reference)
		files := imagetest.List(t, root)
		t.Logf("%s: %d files in %v", source, len(files), took)
		if diff := cmp.Diff(imagetest.List(t, reference), files); diff != "" {
			t.Errorf("%s: files (-want +got):\n%s", source, diff)
		}
		if diff := cmp.Diff(imageTool(t, reference, details), imageTool(t, root, details)); diff != "" {
			t.Errorf("%s: numbers of links and times (-want +got):\n%s", source, diff)
		}
	}
}

// startDockerRegistry starts Debian's docker-registry with the login me:secret. It returns the registry's address,
// and the path of its log.
func startDockerRegistry(t *testing.T) (address, log string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	address = l.Addr().String()
	l.Close()
	hash, err := bcrypt.GenerateFromPassword([]byte("secret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	const config = "version: 0.1\nstorage: {filesystem: {rootdirectory: data}}\nhttp: {addr: %q}\nauth: {htpasswd: {realm: test, path: logins}}\n"
	dir := imagetest.WriteDir(t, []imagetest.Member{imagetest.File("logins", "me:"+string(hash)), imagetest.File("config.yml", fmt.Sprintf(config, address))})
	cmd := exec.CommandContext(t.Context(), "sh", "-c", "exec docker-registry serve config.yml >log 2>errors")
	cmd.Dir = dir
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { cmd.Wait() })
	e2e.Eventually(t, "the registry answers", time.Minute, func() bool {
		reply, err := http.Get("http://" + address + "/v2/")
		if err == nil {
			io.Copy(io.Discard, reply.Body)
			reply.Body.Close()
		}
		return err == nil
	})
	return address, filepath.Join(dir, "log")
}

func dockerLogin(t *testing.T, address, password string) {
	t.Helper()
	auth := base64.StdEncoding.EncodeToString([]byte("me:" + password))
	config := imagetest.WriteFile(t, "config.json", fmt.Appendf(nil, `{"auths": {%q: {"auth": %q}}}`, address, auth))
	t.Setenv("DOCKER_CONFIG", filepath.Dir(config))
}

// Hosts without internet access run an image from a registry with a password, which sees one pull.
func TestImageFromRegistry(t *testing.T) {
	requireImageTools(t, "docker-registry", "skopeo")
	apptainer := filepath.Join(testbed.Conda(t, "apptainer", "apptainer"), "bin")
	address, log := startDockerRegistry(t)
	name := "docker://" + address + "/app:1"
	push := func(motto string) (digest string) {
		return imageTool(t, t.TempDir(), `skopeo copy -q --dest-tls-verify=false --dest-creds me:secret --digestfile digest docker-archive:"$1" "$2"; cat digest`,
			imageArchive(t, busyboxImage(t, motto)), name)
	}
	digest := push("first")

	for password, tag := range map[string]string{"wrong": "1", "secret": "missing"} {
		dockerLogin(t, address, password)
		_, err := workload.Resolve(workload.FullSpec{Spec: workload.Spec{Dir: t.TempDir(), Image: "docker://" + address + "/app:" + tag}}, workload.Target{})
		e2e.WantError(t, err, address+"/app:"+tag)
	}

	dockerLogin(t, address, "secret")
	w := testbed.WideArea(t, testbed.Place{Name: "lab", Inner: 3})
	b := e2e.NewBenchIn(t, w.Net)
	sites := b.Cluster(w.Sites[0], "")
	job := mottoJob(t, name, 3)
	r, _ := b.Run(job, sites, nil)
	wantMotto(t, b, r, "first")
	if got := r.Report.Image; got == nil || got.Digest != digest {
		t.Errorf("the report has the image %+v, want the digest %s", got, digest)
	}
	if got := imageTool(t, "", `grep -c 'GET /v2/app/blobs/.*zorilla' "$1"`, log); got != "3" {
		t.Errorf("%s blobs were pulled, want two layers and the configuration", got)
	}

	push("second")
	for image, want := range map[string]string{name: "second", job.Request.Spec.Image: "first"} {
		r, _ = b.Run(mottoJob(t, image, 1), sites, nil)
		wantMotto(t, b, r, want)
	}

	sif := "oras://" + address + "/sif:1"
	imageTool(t, t.TempDir(), `export HOME=$PWD PATH=$1:$PATH
		apptainer -q build image.sif docker-archive:"$2"
		apptainer -q push --no-https --authfile "$DOCKER_CONFIG/config.json" image.sif "$3"`, apptainer, imageArchive(t, busyboxImage(t, "sif")), sif)
	r, _ = b.Run(mottoJob(t, sif, 1), sites, nil)
	wantMotto(t, b, r, "sif")
	w.NoLeftovers(t)
}

// An image at one site reaches another site without passing through the launcher.
func TestImageAtSite(t *testing.T) {
	requireImageTools(t)
	const size = 40e6
	w := testbed.WideArea(t, testbed.Place{Name: "store", Inner: 1, Inbound: testbed.Anything}, testbed.Place{Name: "lab", Inner: 2})
	b := e2e.NewBenchIn(t, w.Net)
	store := w.Sites[0]
	dir := store.Head.TempDir(t)
	archive := imagetest.Tar(imagetest.Docker(busyboxImage(t, "stored", randomLayer("data", size)))...)
	if err := store.Head.WriteFile(dir+"/image.tar", archive, 0o644); err != nil {
		t.Fatal(err)
	}
	e2e.OnHost(t, store.Head, `ln -s image.tar "$1/latest.tar"`, dir)
	sites := b.Cluster(store, "") + b.Cluster(w.Sites[1], "")
	r, _ := b.Run(mottoJob(t, "store:"+dir+"/latest.tar", 3), sites, nil)
	wantMotto(t, b, r, "stored")
	if got := w.Traffic(store, w.Local).Bytes; got > size/4 {
		t.Errorf("the launcher received %d bytes from the site with the image", got)
	}
	r, events := b.Run(mottoJob(t, "store:"+dir+"/missing.sif", 1), sites, nil)
	wantImageFailure(t, r, events, "missing.sif")
}

// A host that cannot install an image reports why, and keeps no files.
func TestImageFailures(t *testing.T) {
	requireImageTools(t)
	w := testbed.WideArea(t, testbed.Place{Name: "lab", Inner: 1})
	host := w.Sites[0].Inner[0]
	run := func(t *testing.T, archive, settings, data string) {
		b := e2e.NewBenchIn(t, w.Net)
		r, events := b.Run(mottoJob(t, archive, 1), b.Cluster(w.Sites[0], settings), nil)
		wantImageFailure(t, r, events, data)
		w.NoLeftovers(t)
	}
	t.Run("architecture", func(t *testing.T) {
		img := busyboxImage(t, "")
		img.Arch = "s390x"
		run(t, imageArchive(t, img), "", "linux/s390x")
	})
	t.Run("escape", func(t *testing.T) {
		run(t, imageArchive(t, busyboxImage(t, "", imagetest.Tar(imagetest.File("../escaped", "")))), "", "../escaped")
	})
	t.Run("corrupt layer", func(t *testing.T) {
		img := busyboxImage(t, "original")
		members := imagetest.Docker(img)
		members[1].Content = string(imagetest.Gzip(busyboxImage(t, "forged").Layers[1])) // only the host decompresses it
		run(t, imagetest.WriteDir(t, members), "", imagetest.Digest(img.Layers[1])[:19])
	})
	t.Run("full disk", func(t *testing.T) {
		for _, h := range w.Hosts() {
			h.Scratch(t, "/small", 350e6, false)
		}
		layer := imagetest.Tar(imagetest.File("large", strings.Repeat("x", 150e6)))
		run(t, imagetest.WriteDir(t, imagetest.OCI(busyboxImage(t, "", layer))), "scratch = \"/small\"\n", "lab.scratch=")
	})
	t.Run("killed pilot", func(t *testing.T) {
		var many []imagetest.Member
		for i := range 100_000 {
			many = append(many, imagetest.File(fmt.Sprint("many/", i), ""))
		}
		b := e2e.NewBenchIn(t, w.Net)
		job := mottoJob(t, imageArchive(t, busyboxImage(t, "", imagetest.Tar(many...))), 1)
		job.OnFailure = "cancel"
		live := b.Start(job, b.Cluster(w.Sites[0], ""), nil)
		e2e.Eventually(t, "the pilot unpacks", 2*time.Minute, func() bool {
			found, err := host.Processes(t.Context(), " unpack ")
			return err == nil && len(found) > 0
		})
		b.Exec(host, append([]string{"kill", "-KILL"}, b.Agents(host, live.Name, "pilot")...)...)
		if r := live.End(2 * time.Minute); r.Exit == 0 {
			t.Error("the run succeeded")
		}
		w.NoLeftovers(t)
	})
}

// An image of 500 MB crosses the link to eight hosts once. After a change of the top layer, only that layer crosses
// it. The test needs about 13 GB of memory for the hosts' scratch space.
func TestImageTraffic(t *testing.T) {
	requireImageTools(t)
	const hosts, size, topSize, maxCopies = 8, 500e6, 20e6, 1.05
	w := testbed.WideArea(t, testbed.Place{Name: "lab", Inner: hosts})
	b := e2e.NewBenchIn(t, w.Net)
	lab := w.Sites[0]
	for _, h := range w.Hosts() {
		h.Scratch(t, "/scratch", 3<<30, false)
	}
	// run returns the bytes that the run has sent over the link, with the headers of the packets.
	run := func(job workload.Job) (runner.Result, float64) {
		before := w.Traffic(w.Local, lab).Bytes
		r, _ := b.Run(job, b.Cluster(lab, "scratch = \"/scratch\"\ncache = '20GB'\n"), nil)
		e2e.WantOK(t, r)
		return r, float64(w.Traffic(w.Local, lab).Bytes - before)
	}
	plain := workload.Job{App: "true", Runtime: "command", Workers: hosts, JobOptions: workload.JobOptions{Network: wire.NetworkHost}}
	run(plain) // uploads the pilot
	_, overhead := run(plain)

	base := randomLayer("base", size-topSize)
	for i, motto := range []string{"first", "second"} {
		layout := imagetest.WriteDir(t, imagetest.Docker(busyboxImage(t, motto, base, randomLayer(motto, topSize))))
		r, sent := run(mottoJob(t, layout, hosts))
		wantMotto(t, b, r, motto)
		limit := maxCopies * float64(r.Report.Image.Bytes)
		if i > 0 { // the pilots also exchange lists of chunks and heartbeats while they unpack the whole image
			limit = maxCopies*topSize + size/100
		}
		sent -= overhead
		t.Logf("%s image: %.1f MB on the link, which is %.3f copies of the image", motto, sent/1e6, sent/float64(r.Report.Image.Bytes))
		if sent > limit {
			t.Errorf("%s image: want at most %.1f MB", motto, limit/1e6)
		}
		for _, h := range lab.Inner { // frees memory; the cached layers remain
			e2e.OnHost(t, h, "find /scratch/zorilla-*/packages -delete")
		}
	}
}
