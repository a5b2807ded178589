package k8s_test

import (
	"crypto/tls"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/k8s"
	"github.com/zorilla-grid/zorilla/backends/testbed"
	"github.com/zorilla-grid/zorilla/backends/testbed/kubernetes"
	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

func TestMain(m *testing.M) { os.Exit(testbed.Main(m)) }

func TestKubernetes(t *testing.T) {
	long.Require(t)
	g := testbed.Clusters(t)
	home := t.TempDir()
	c := kubernetes.Start(t, g)
	c.Install(t, home)
	target := func(text string) gat.Target {
		u, _ := url.Parse(text)
		return gat.Target{URL: u, Home: home, Dial: g.Dial}
	}
	open := func(t testing.TB, text string) gat.Login {
		l, err := k8s.Backend{}.Open(t.Context(), target(text))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { l.Close() })
		return l
	}

	t.Run("logins", func(t *testing.T) {
		for _, context := range []string{"test", "certificate", "plugin"} {
			open(t, "k8s://"+context+"/lab")
		}
		gattest.Refused(t, k8s.Backend{}, target("k8s://expired/lab"), gat.Denied)
		gattest.Refused(t, k8s.Backend{}, target("k8s://test/kube-system"), gat.Denied, "kube-system")
	})

	t.Run("lost responses", func(t *testing.T) {
		var posted sync.Map
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "https", Host: c.Node.Addr + ":6443"})
		proxy.Transport = &http.Transport{DialContext: g.Dial, TLSClientConfig: &tls.Config{InsecureSkipVerify: true}}
		proxy.ModifyResponse = func(r *http.Response) error {
			if path := r.Request.URL.Path; r.Request.Method == http.MethodPost && strings.Contains(path, "/namespaces/") {
				if _, again := posted.LoadOrStore(path, true); !again {
					panic(http.ErrAbortHandler)
				}
			}
			return nil
		}
		lossy := &api{server: httptest.NewTLSServer(proxy)}
		defer lossy.server.Close()
		l := openWith(t, lossy.backend(t, t.TempDir(), "{token: secret}"))
		ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: gattest.Shell(gattest.ToolSleep)})
		if err != nil {
			t.Fatal(err)
		}
		c.Node.Await(t, time.Minute, "kubectl wait pods --all --for condition=Ready --timeout 1s")
		if objects := c.Objects(t); len(objects) != 3 {
			t.Errorf("the cluster has %q, want one Job with its pod and its Secret", objects)
		}
		if err := l.Cancel(t.Context(), ids...); err != nil {
			t.Error(err)
		}
	})

	t.Run("reasons", func(t *testing.T) {
		for name, test := range map[string]struct {
			url       string
			resources gat.Resources
			state     gat.State
			reason    string
		}{
			"one GPU":        {kubernetes.URL, gat.Resources{GPUs: 1}, gat.Running, ""},
			"too many GPUs":  {kubernetes.URL, gat.Resources{GPUs: 2}, gat.Queued, "Insufficient nvidia.com/gpu"},
			"constraint":     {kubernetes.URL, gat.Resources{Constraint: "a=b"}, gat.Queued, "selector"},
			"image":          {kubernetes.URL, gat.Resources{Image: "image.invalid/none:1"}, gat.Held, "image.invalid/none:1"},
			"priority class": {kubernetes.URL, gat.Resources{Queue: "none"}, gat.Held, "no PriorityClass"},
			"quota":          {kubernetes.QuotaURL, gat.Resources{}, gat.Queued, "exceeded quota"},
		} {
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				l := open(t, test.url)
				ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: gattest.Shell(gattest.ToolSleep), Resources: test.resources})
				if err != nil {
					t.Fatal(err)
				}
				timeout := time.After(2 * time.Minute)
				for {
					all, err := l.Status(t.Context(), ids...)
					if err == nil && all[0].State == test.state && strings.Contains(all[0].Reason, test.reason) {
						t.Log(all[0].Reason)
						break
					}
					select {
					case <-time.After(time.Second):
					case <-timeout:
						t.Fatalf("got %+v, error %v; want %v with %q", all, err, test.state, test.reason)
					}
				}
				if err := l.Cancel(t.Context(), ids...); err != nil {
					t.Error(err)
				}
			})
		}
	})

	t.Run("conformance", func(t *testing.T) {
		gattest.Test(t, gattest.Harness{
			Open: func(t testing.TB) gat.Login { return open(t, kubernetes.URL) },
			Dir:  kubernetes.Shared,
			Find: gattest.Processes,
			Read: c.Node.ReadFile,
		})
	})
	c.Node.Await(t, 3*time.Minute, `! kubectl get jobs,pods,secrets --all-namespaces --output name | grep .`)
}
