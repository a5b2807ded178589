package software

import (
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/registry"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/image"
	"github.com/zorilla-grid/zorilla/pilot/image/imagetest"
)

func TestParseImage(t *testing.T) {
	dir := imagetest.WriteDir(t, []imagetest.Member{imagetest.File("a.tar", ""), imagetest.File("vm.OVA", "")})
	archive := filepath.Join(dir, "a.tar")
	digest := imagetest.Digest(nil)
	for text, want := range map[string]Image{
		"a.tar":                       {Path: archive},
		"docker-archive://a.tar":      {Path: archive},
		"docker-archive:a.tar:app:1":  {Path: archive, Tag: "app:1"},
		"vm.OVA":                      {Path: filepath.Join(dir, "vm.OVA"), Kind: wire.ImageMachine},
		"lab:/images/x.sif":           {Path: "/images/x.sif", Site: "lab"},
		"lab:/images/x.qcow2":         {Path: "/images/x.qcow2", Site: "lab", Kind: wire.ImageMachine},
		"docker://debian":             {Reference: "debian"},
		"oras://example.org/x:1":      {Reference: "example.org/x:1"},
		"localhost:5000/x":            {Reference: "localhost:5000/x"},
		"rocker/r-ver:4.4":            {Reference: "rocker/r-ver:4.4"},
		"docker://debian:1@" + digest: {Reference: "debian:1@" + digest},
	} {
		want.Name, _, _ = strings.Cut(text, "@")
		if want.Kind == "" {
			want.Kind = wire.ImageContainer
		}
		got, err := ParseImage(dir, text)
		if err != nil || got != want {
			t.Errorf("ParseImage(%q) = %#v, %v; want %#v", text, got, err, want)
		}
		again, err := ParseImage("", got.String())
		again.Name = got.Name
		if err != nil || again != got {
			t.Errorf("ParseImage(%q) = %#v, %v; want %#v", got, again, err, got)
		}
	}
	for _, text := range []string{
		"missing.sif", "./missing", "debian", "oci:missing", "docker://UPPER", "docker-daemon:app:1", "library://alpine",
		"docker://me:secret@example.org/x", "https://me:secret@example.org/x.sif",
	} {
		_, err := ParseImage(dir, text)
		if err == nil || strings.Contains(err.Error(), "secret") {
			t.Errorf("ParseImage(%q) returned the error %v", text, err)
		}
		if filepath.Separator == '/' {
			golden.Check(t, text, err)
		}
	}
}

// A testRegistry serves one repository with the tag "1", and requires a login.
type testRegistry struct {
	*httptest.Server
	t     *testing.T
	cache string

	mu       sync.Mutex
	blobs    map[string]string // by digest or tag
	status   int               // if not zero, the reply to all requests for manifests
	refusals int               // how many further requests get status 429 without a delay
	requests []string          // the method and the digest or tag of each authorized request
}

func newTestRegistry(t *testing.T) *testRegistry {
	r := &testRegistry{t: t, cache: filepath.Join(t.TempDir(), "cache"), blobs: make(map[string]string)}
	r.Server = httptest.NewServer(r)
	t.Cleanup(r.Close)
	r.login("secret")
	return r
}

func (r *testRegistry) host() string { return r.Listener.Addr().String() }

func (r *testRegistry) login(password string) {
	auth := base64.StdEncoding.EncodeToString([]byte("me:" + password))
	config := imagetest.WriteFile(r.t, "config.json", fmt.Appendf(nil, `{"auths": {%q: {"auth": %q}}}`, r.host(), auth))
	r.t.Setenv("DOCKER_CONFIG", filepath.Dir(config))
}

func (r *testRegistry) ServeHTTP(w http.ResponseWriter, req *http.Request) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if _, password, _ := req.BasicAuth(); password != "secret" {
		w.Header().Set("WWW-Authenticate", `Basic realm="test"`)
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	name := path.Base(req.URL.Path)
	r.requests = append(r.requests, req.Method+" "+name)
	content, ok := r.blobs[name]
	switch {
	case r.refusals > 0:
		r.refusals--
		w.WriteHeader(http.StatusTooManyRequests)
	case r.status != 0:
		w.Header().Set("Retry-After", "3600")
		w.WriteHeader(r.status)
	case !ok:
		w.WriteHeader(http.StatusNotFound)
	default:
		w.Header().Set("Content-Type", "application/vnd.oci.image.index.v1+json")
		w.Header().Set("Content-Length", fmt.Sprint(len(content)))
		w.Header().Set("Docker-Content-Digest", imagetest.Digest([]byte(content)))
		fmt.Fprint(w, content)
	}
}

// set changes the content with a digest or tag, and the status of all replies.
func (r *testRegistry) set(name, content string, status int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blobs[name] = content
	r.status = status
}

// push moves the tag to an index of the images, and returns the digest of that index.
func (r *testRegistry) push(images ...imagetest.Image) (digest string) {
	for _, m := range imagetest.OCI(images...) { // the index is last
		digest = imagetest.Digest([]byte(m.Content))
		r.set(digest, m.Content, 0)
		r.set("1", m.Content, 0)
	}
	return digest
}

// takeRequests returns the requests since its last call.
func (r *testRegistry) takeRequests() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	list := r.requests
	r.requests = nil
	return list
}

// find returns the layer for a tag, and the number of warnings.
func (r *testRegistry) find(tag string) (layer *Layer, warnings int, err error) {
	img, err := ParseImage("", "docker://"+r.host()+"/app:"+tag)
	if err == nil {
		img, err = img.Pin(r.cache, func(string) { warnings++ })
	}
	if err != nil {
		return nil, warnings, err
	}
	list, err := Find(Options{Command: []string{"true"}, Choice: None, Image: img, Cache: r.cache})
	return list.Image(), warnings, err
}

func (r *testRegistry) pull(tag, platform string) (*Set, error) {
	layer, _, err := r.find(tag)
	if err != nil {
		return nil, err
	}
	return layer.Prepare(r.t.Context(), platform, nil, func(string) {})
}

const (
	linuxAMD64 = "manylinux_2_28_x86_64"
	linuxARM64 = "manylinux_2_28_aarch64"
)

// layeredImage returns an image with a fixed lower layer, and a top layer whose file "top" has the given content.
func layeredImage(arch, top string) imagetest.Image {
	return imagetest.Image{Arch: arch, Layers: [][]byte{imagetest.Tar(imagetest.File("base", arch)), imagetest.Tar(imagetest.File("top", top))}}
}

func blobDigest(layer []byte) string { return imagetest.Digest(imagetest.Gzip(layer)) }

// wantImage unpacks the image in a set as a host does, and checks the content of the files of [layeredImage].
func wantImage(t *testing.T, set *Set, arch, top string) {
	t.Helper()
	var files []imagetest.Member
	for _, f := range set.Files {
		data, err := os.ReadFile(f.Src)
		if err != nil {
			t.Fatal(err)
		}
		files = append(files, imagetest.File(f.Dst, string(data)))
	}
	img, err := image.Open(imagetest.WriteDir(t, files), image.Options{Arch: arch})
	if err != nil {
		t.Fatal(err)
	}
	defer img.Close()
	root := t.TempDir()
	if err := img.Unpack(root, 0); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]string{"base": arch, "top": top} {
		if got, err := os.ReadFile(filepath.Join(root, name)); err != nil || string(got) != want {
			t.Errorf("%s has the content %q (%v), want %q", name, got, err, want)
		}
	}
}

func TestPullImage(t *testing.T) {
	r := newTestRegistry(t)
	first := layeredImage("amd64", "one")
	digest := r.push(first, layeredImage("arm64", "arm"))
	base := "GET " + blobDigest(first.Layers[0])
	pull := func(platform, arch, top string) []string {
		t.Helper()
		set, err := r.pull("1", platform)
		if err != nil {
			t.Fatal(err)
		}
		if set.Digest != digest {
			t.Errorf("the set has the digest %s, want %s", set.Digest, digest)
		}
		wantImage(t, set, arch, top)
		return r.takeRequests()
	}

	layer, _, err := r.find("1")
	if err != nil {
		t.Fatal(err)
	}
	plan, err := layer.Plan(t.Context(), linuxAMD64)
	if requests := r.takeRequests(); err != nil || plan.Digest != digest || plan.Download == 0 || slices.Contains(requests, base) {
		t.Errorf("the plan is %+v, %v, after the requests %q", plan, err, requests)
	}
	if requests := pull(linuxAMD64, "amd64", "one"); len(requests) != 3 {
		t.Errorf("the first pull made the requests %q, want one for the tag and one for each layer", requests)
	}
	if diff := cmp.Diff([]string{"HEAD 1"}, pull("musllinux_1_2_x86_64", "amd64", "one")); diff != "" {
		t.Errorf("requests for a cached image (-want +got):\n%s", diff)
	}
	pull(linuxARM64, "arm64", "arm")

	digest = r.push(layeredImage("amd64", "two"))
	if requests := pull(linuxAMD64, "amd64", "two"); slices.Contains(requests, base) {
		t.Error("the unchanged layer was pulled again")
	}

	for _, fail := range []func(){func() { r.set("", "", http.StatusTooManyRequests) }, r.Close} {
		fail()
		if layer, warnings, err := r.find("1"); err != nil || warnings != 1 || layer.Ready(linuxAMD64) == nil {
			t.Errorf("without the registry: %d warnings and the error %v, want the cached image and a warning", warnings, err)
		}
	}
}

func TestPullAfterShortRateLimit(t *testing.T) {
	r := newTestRegistry(t)
	r.refusals = 1
	r.push(layeredImage("amd64", "one"))
	if _, err := r.pull("1", linuxAMD64); err != nil {
		t.Error(err)
	}
}

func TestPullImageErrors(t *testing.T) {
	img := layeredImage("amd64", "one")
	top := blobDigest(img.Layers[1])
	for _, c := range []struct {
		name   string
		tag    string
		change func(r *testRegistry)
		want   error
	}{
		{"missing tag", "2", func(*testRegistry) {}, registry.ErrNotFound},
		{"wrong password", "1", func(r *testRegistry) { r.login("wrong") }, registry.ErrDenied},
		{"rate limit", "1", func(r *testRegistry) { r.set("", "", http.StatusTooManyRequests) }, registry.ErrRateLimit},
		{"corrupt layer", "1", func(r *testRegistry) { r.set(top, "damaged", 0) }, image.ErrCorrupt},
	} {
		t.Run(c.name, func(t *testing.T) {
			r := newTestRegistry(t)
			r.push(img)
			c.change(r)
			_, err := r.pull(c.tag, linuxAMD64)
			if !errors.Is(err, c.want) {
				t.Fatalf("got the error %v, want %v", err, c.want)
			}
			if !errors.Is(err, image.ErrCorrupt) { // that message depends on the compressor
				golden.Check(t, "", err, r.host(), "HOST")
				if requests := r.takeRequests(); len(requests) > 1 {
					t.Errorf("the request was repeated: %q", requests)
				}
			}
			left, _ := filepath.Glob(filepath.Join(r.cache, "*", cache.TempPrefix+"*"))
			if len(left) > 0 || localfs.IsFile((&cache.Cache{Dir: r.cache}).BlobPath(top)) {
				t.Errorf("the cache has the top layer, or the unfinished files %q", left)
			}
		})
	}

	r := newTestRegistry(t)
	r.push(img)
	_, err := r.pull("1", linuxARM64)
	if _, ok := errors.AsType[*image.PlatformError](err); !ok {
		t.Errorf("got the error %v for another architecture", err)
	}
	golden.Check(t, "architecture", err, r.host(), "HOST")
	_, err = r.pull("1", "macosx_14_0_x86_64")
	golden.Check(t, "system", err, r.host(), "HOST")
}

// The layers of an archive become separate files, which stay the same when another layer changes.
func TestImageArchive(t *testing.T) {
	cache := filepath.Join(t.TempDir(), "cache")
	archive := filepath.Join(t.TempDir(), "image.tar.gz")
	var sets []*Set
	for _, top := range []string{"one", "second"} {
		img := layeredImage("amd64", top)
		if err := os.WriteFile(archive, imagetest.Gzip(imagetest.Tar(imagetest.Docker(img)...)), 0o600); err != nil {
			t.Fatal(err)
		}
		list, err := Find(Options{Command: []string{"true"}, Choice: None, Image: Image{Kind: wire.ImageContainer, Path: archive}, Cache: cache})
		if err != nil {
			t.Fatal(err)
		}
		set, err := list.Image().Prepare(t.Context(), linuxAMD64, nil, func(string) {})
		if err != nil {
			t.Fatal(err)
		}
		wantImage(t, set, "amd64", top)
		if want := imagetest.Digest(img.Config()); set.Digest != want {
			t.Errorf("the set has the digest %s, want %s", set.Digest, want)
		}
		sets = append(sets, set)
	}
	a := sets[0].Files
	b := sets[1].Files
	if a[0] != b[0] || a[1] == b[1] {
		t.Errorf("the sets should share only the first layer:\n%v\n%v", a, b)
	}
}
