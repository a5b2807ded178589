package conda

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// newHome gives the test a home directory with the given files, and hides the user's configuration.
func newHome(t *testing.T, files map[string]string) string {
	t.Helper()
	home := t.TempDir()
	for _, kv := range os.Environ() {
		name, _, _ := strings.Cut(kv, "=")
		for _, prefix := range []string{"CONDA", "MAMBA", "PIXI", "RATTLER", "BINSTAR", "XDG"} {
			if strings.HasPrefix(name, prefix) {
				t.Setenv(name, "")
			}
		}
	}
	t.Setenv("HOME", home)
	t.Setenv("USERPROFILE", home)
	for name, text := range files {
		path := filepath.Join(home, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	return home
}

func TestCredentials(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, strings.TrimSpace(r.URL.Path+" "+r.Header.Get("Authorization")))
	}))
	defer server.Close()
	const (
		plain     = "/lab/a.conda"
		withToken = "/t/SECRET/lab/a.conda"
		withBasic = "/lab/a.conda Basic dTpTRUNSRVQ="
		mambaFile = ".mamba/auth/authentication.json"
		pixiFile  = ".rattler/credentials.json"
	)
	for name, tt := range map[string]struct{ file, text, want string }{
		"token in a channel":     {".condarc", "channels: [http://HOST/t/SECRET/lab, other]", withToken},
		"old token in a comment": {".condarc", "channels: [http://HOST/t/SECRET/lab]\n# http://HOST/t/OLD/lab", withToken},
		"token in a variable":    {".condarc", "channels:\n  - http://HOST/t/${LAB_TOKEN}/lab", withToken},
		"token in the alias":     {".mambarc", "channel_alias: http://HOST/t/SECRET", withToken},
		"token after a path":     {".condarc", "channel_alias: http://HOST/lab/t/SECRET", "/lab/t/SECRET/a.conda"},
		"password":               {".condarc", "channels: ['http://u:SECRET@HOST/lab']", withBasic},
		"channel of pixi":        {".pixi/config.toml", `default-channels = ["http://HOST/t/SECRET/lab"]`, withToken},
		"mirror of pixi":         {".pixi/config.toml", "[mirrors]\n'http://HOST/lab' = ['http://HOST/t/SECRET/copy/']", "/t/SECRET/copy/a.conda"},
		"token of micromamba":    {mambaFile, `{"HOST": {"type": "CondaToken", "token": "SECRET"}}`, withToken},
		"login of micromamba":    {mambaFile, `{"HOST/lab": {"type": "BasicHTTPAuthentication", "user": "u", "password": "U0VDUkVU"}}`, withBasic},
		"bearer token of pixi":   {pixiFile, `{"127.0.0.1": {"BearerToken": "SECRET"}}`, plain + " Bearer SECRET"},
		"login of pixi":          {pixiFile, `{"127.0.0.1": {"BasicHTTP": {"username": "u", "password": "SECRET"}}}`, withBasic},
		"token of anaconda":      {".continuum/anaconda-client/tokens/" + url.QueryEscape(server.URL) + ".token", "SECRET\n", withToken},
		"another channel":        {".condarc", "channels: [http://HOST/t/SECRET/la]", plain},
		"another host":           {".condarc", "channels: [http://other.example/t/SECRET/lab]", plain},
		"login for https alone":  {".condarc", "channels: [https://u:SECRET@HOST/lab]", plain},
	} {
		t.Run(name, func(t *testing.T) {
			newHome(t, map[string]string{tt.file: strings.ReplaceAll(tt.text, "HOST", server.Listener.Addr().String())})
			t.Setenv("LAB_TOKEN", "SECRET")
			s := ReadSettings()
			client := http.Client{Transport: s.Transport(new(http.Transport))}
			res, err := client.Get(s.Mirror(server.URL + plain))
			if err != nil {
				t.Fatal(err)
			}
			defer res.Body.Close()
			if got, _ := io.ReadAll(res.Body); string(got) != tt.want {
				t.Errorf("the server got %q, want %q", got, tt.want)
			}
			var identity strings.Builder
			s.Identify(&identity)
			if strings.Contains(identity.String(), "SECRET") {
				t.Errorf("the identity has the credentials: %s", identity.String())
			}
		})
	}
}
