package conda

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

// Settings are the parts of the user's conda and pixi configuration that affect downloads. The tools mask
// credentials in their output, so the settings are read from the tools' files.
type Settings struct {
	text    string // the content of all configuration files and variables
	logins  []login
	mirrors map[string][]string // pixi's mirrors for each channel URL
}

// A login holds the credentials for the URLs that start with a prefix.
type login struct {
	scheme  string // empty means any scheme
	host    string // "*.example.org" includes subdomains
	path    string // without the token
	header  string // value of the Authorization header
	token   string // inserted into the path as /t/TOKEN
	tokenAt string // the part of the path that precedes the token
}

var (
	anyURL      = lazyregexp.New(`\bhttps?://[^\s"',\]}]+`)
	variable    = lazyregexp.New(`\$\{\w+\}|\$\w+`)
	comment     = lazyregexp.New(`(?m)(^|[ \t])#.*`)
	sslVerify   = lazyregexp.New(`(?m)^(?:ssl_verify|verify_ssl)\s*:[ \t]*["']?([^\n"'#]*)`)
	offline     = lazyregexp.New(`(?mi)^offline\s*:[ \t]*(true|yes|on)\b`)
	noTLSVerify = lazyregexp.New(`(?m)^tls-no-verify\s*=\s*true`)
	proxy       = lazyregexp.New(`(?m)^\s*(https?)\s*[:=][ \t]+["']?(\w+://[^\s"']+)`)
)

// channelVariables are the environment variables that determine the channels.
var channelVariables = []string{
	"CONDA_CHANNELS", "CONDA_CHANNEL_ALIAS", "CONDA_CHANNEL_PRIORITY", "CONDA_DEFAULT_CHANNELS",
	"MAMBA_CHANNELS", "MAMBA_CHANNEL_ALIAS", "MAMBA_CHANNEL_PRIORITY", "MAMBA_DEFAULT_CHANNELS",
}

// configFiles returns the possible paths of the configuration files of all tools. Later files take precedence.
func configFiles() (files []string) {
	home, _ := os.UserHomeDir()
	config := cmp.Or(os.Getenv("XDG_CONFIG_HOME"), filepath.Join(home, ".config"))
	dirs := []string{"/etc/conda", "/var/lib/conda", os.Getenv("CONDA_ROOT"), os.Getenv("MAMBA_ROOT_PREFIX")}
	if t, err := findTool(); err == nil {
		dirs = append(dirs, filepath.Dir(filepath.Dir(t.path)))
	}
	dirs = append(dirs, filepath.Join(config, "conda"), filepath.Join(config, "mamba"), filepath.Join(home, ".conda"), filepath.Join(home, ".mamba"), home, os.Getenv("CONDA_PREFIX"))

	for _, dir := range dirs {
		if dir == "" {
			continue
		}
		for _, pattern := range []string{".condarc", "condarc", "condarc.d/*.y*ml", ".mambarc", "mambarc"} {
			found, _ := filepath.Glob(filepath.Join(dir, pattern))
			files = append(files, found...)
		}
	}

	userConfig, _ := os.UserConfigDir()
	for _, dir := range []string{"/etc/pixi", filepath.Join(config, "pixi"), filepath.Join(userConfig, "pixi"), pixiHome()} {
		files = append(files, filepath.Join(dir, "config.toml"))
	}
	return append(files, os.Getenv("CONDARC"), os.Getenv("MAMBARC"))
}

// pixiHome returns the directory of pixi's program and configuration.
func pixiHome() string {
	home, _ := os.UserHomeDir()
	return cmp.Or(os.Getenv("PIXI_HOME"), filepath.Join(home, ".pixi"))
}

// ReadSettings reads the user's configuration. It skips files that it cannot read.
func ReadSettings() *Settings {
	s := new(Settings)
	for _, file := range configFiles() {
		data, err := os.ReadFile(file)
		if err != nil {
			continue
		}
		s.text += expand(comment.ReplaceAllString(string(data), "")) + "\n"
		var pixi struct{ Mirrors map[string][]string }
		if toml.Unmarshal(data, &pixi) == nil {
			s.AddMirrors(pixi.Mirrors)
		}
	}

	for _, name := range channelVariables {
		if value := os.Getenv(name); value != "" {
			s.text += name + "=" + value + "\n"
		}
	}
	s.AddLogins(s.text)

	home, _ := os.UserHomeDir()
	s.readAuthFile(cmp.Or(os.Getenv("RATTLER_AUTH_FILE"), filepath.Join(home, ".rattler", "credentials.json")))
	s.readAuthFile(filepath.Join(home, ".mamba", "auth", "authentication.json"))
	config, _ := os.UserConfigDir()
	for _, dir := range []string{filepath.Join(os.Getenv("BINSTAR_CONFIG_DIR"), "data"), filepath.Join(config, "binstar"), filepath.Join(home, ".continuum", "anaconda-client", "tokens")} {
		s.readTokenFiles(dir)
	}
	return s
}

// expand replaces the environment variables in text that are set, as the conda tools do.
func expand(text string) string {
	return variable.ReplaceAllStringFunc(text, func(name string) string { return cmp.Or(os.ExpandEnv(name), name) })
}

// Offline reports whether a configuration file forbids downloads.
func (s *Settings) Offline() bool { return offline.MatchString(s.text) }

// Identify writes the settings without their credentials to w. It writes the same text as long as the same
// channels are used.
func (s *Settings) Identify(w io.Writer) { fmt.Fprintf(w, "%q", tool.Redact(s.text)) }

// AddMirrors adds mirrors in the form of pixi's configuration, which maps the URL of a channel to a list of URLs.
func (s *Settings) AddMirrors(mirrors map[string][]string) {
	if s.mirrors == nil {
		s.mirrors = make(map[string][]string)
	}
	maps.Copy(s.mirrors, mirrors)
}

// AddLogins adds the credentials of the URLs in text. It ignores credentials that a tool has masked.
func (s *Settings) AddLogins(text string) {
	for _, address := range anyURL.FindAllString(text, -1) {
		u, err := url.Parse(address)
		isMasked := strings.Contains(address, "***") || strings.Contains(address, "<TOKEN>")
		if err != nil || tool.Redact(address) == address || isMasked {
			continue
		}
		l := login{scheme: u.Scheme, host: u.Host, path: u.Path}
		if u.User != nil {
			password, _ := u.User.Password()
			l.header = basic(u.User.Username(), password)
		}
		if before, after, ok := strings.Cut(u.Path, "/t/"); ok {
			token, rest, _ := strings.Cut(after, "/")
			l.path = before + "/" + rest
			l.token = token
			l.tokenAt = before
		}
		s.logins = append(s.logins, l)
	}
}

func basic(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

// readAuthFile adds the logins that "micromamba auth login" or "pixi auth login" has written to a file.
func (s *Settings) readAuthFile(file string) {
	var entries map[string]struct {
		// Fields of micromamba. The password is encoded with base64.
		Type, Token, User, Password string
		// Fields of pixi.
		BearerToken, CondaToken string
		BasicHTTP               *struct{ Username, Password string }
	}

	data, err := os.ReadFile(file)
	if err != nil || json.Unmarshal(data, &entries) != nil {
		return
	}

	for _, key := range slices.Sorted(maps.Keys(entries)) {
		e := entries[key]
		host, path, _ := strings.Cut(key, "/")
		l := login{host: host, path: "/" + path}
		switch {
		case e.Type == "CondaToken" || e.CondaToken != "":
			l.token = cmp.Or(e.CondaToken, e.Token)
		case e.Type == "BearerToken" || e.BearerToken != "":
			l.header = "Bearer " + cmp.Or(e.BearerToken, e.Token)
		case e.BasicHTTP != nil:
			l.header = basic(e.BasicHTTP.Username, e.BasicHTTP.Password)
		default:
			password, _ := base64.StdEncoding.DecodeString(e.Password)
			l.header = basic(e.User, string(password))
		}
		s.logins = append(s.logins, l)
	}
}

// readTokenFiles adds the tokens that "anaconda login" has written to dir. The name of each file is the
// escaped URL of a server's API.
func (s *Settings) readTokenFiles(dir string) {
	if !filepath.IsAbs(dir) {
		return
	}
	files, _ := filepath.Glob(filepath.Join(dir, "*.token"))
	for _, file := range files {
		address, _ := url.QueryUnescape(strings.TrimSuffix(filepath.Base(file), ".token"))
		u, err := url.Parse(strings.Replace(address, "://api.", "://conda.", 1))
		if err != nil {
			continue
		}
		if token, err := os.ReadFile(file); err == nil {
			s.logins = append(s.logins, login{scheme: u.Scheme, host: u.Host, token: strings.TrimSpace(string(token))})
		}
	}
}

// loginFor returns the last login for u among those with the longest path.
func (s *Settings) loginFor(u *url.URL) (best login, found bool) {
	for _, l := range s.logins {
		domain, wildcard := strings.CutPrefix(l.host, "*.")
		host := u.Host
		if l.scheme == "" && !strings.Contains(l.host, ":") { // pixi stores hosts without their ports
			host = u.Hostname()
		}
		switch {
		case l.scheme == "https" && u.Scheme != "https": // a login for https is never sent without TLS
		case !strings.EqualFold(host, domain) && (!wildcard || !strings.HasSuffix(host, "."+domain)): // the login is for another host
		case u.Path != l.path && !strings.HasPrefix(u.Path, strings.TrimSuffix(l.path, "/")+"/"): // the login is for another path
		case !found || len(l.path) >= len(best.path):
			best = l
			found = true
		}
	}
	return best, found
}

// Mirror returns the URL from which the file at address is downloaded. That is address itself unless its
// channel has a mirror.
func (s *Settings) Mirror(address string) string {
	for _, channel := range slices.Backward(slices.Sorted(maps.Keys(s.mirrors))) { // longer prefixes first
		file, ok := strings.CutPrefix(address, strings.TrimSuffix(channel, "/")+"/")
		if ok && len(s.mirrors[channel]) > 0 {
			return tool.Redact(strings.TrimSuffix(s.mirrors[channel][0], "/")) + "/" + file
		}
	}
	return address
}

// Transport returns a transport that adds the user's credentials to requests. It applies the user's proxies
// and certificate settings to base. The client never sees a URL with a token, so its errors contain none.
func (s *Settings) Transport(base *http.Transport) http.RoundTripper {
	proxies := make(map[string]string)
	for _, m := range proxy.FindAllStringSubmatch(s.text, -1) {
		proxies[m[1]] = m[2]
	}
	base.Proxy = func(r *http.Request) (*url.URL, error) {
		if u, err := url.Parse(proxies[r.URL.Scheme]); err == nil && u.Host != "" {
			return u, nil
		}
		return http.ProxyFromEnvironment(r)
	}
	base.TLSClientConfig = s.tlsConfig()
	return &transport{s, base}
}

// tlsConfig returns the configuration for the setting ssl_verify, which is a boolean or a file of certificates.
func (s *Settings) tlsConfig() *tls.Config {
	var value string
	for _, m := range sslVerify.FindAllStringSubmatch(s.text, -1) {
		value = strings.TrimSpace(m[1])
	}
	value = cmp.Or(os.Getenv("MAMBA_SSL_VERIFY"), os.Getenv("CONDA_SSL_VERIFY"), value)
	if slices.Contains([]string{"false", "no", "off", "<false>"}, strings.ToLower(value)) || noTLSVerify.MatchString(s.text) {
		return &tls.Config{InsecureSkipVerify: true}
	}
	roots, err := x509.SystemCertPool()
	if err != nil {
		return nil
	}
	for _, file := range []string{value, os.Getenv("REQUESTS_CA_BUNDLE"), os.Getenv("CURL_CA_BUNDLE")} {
		if certificates, err := os.ReadFile(file); err == nil {
			roots.AppendCertsFromPEM(certificates)
		}
	}
	return &tls.Config{RootCAs: roots}
}

type transport struct {
	settings *Settings
	base     http.RoundTripper
}

// RoundTrip implements [http.RoundTripper].
func (t *transport) RoundTrip(r *http.Request) (*http.Response, error) {
	l, found := t.settings.loginFor(r.URL)
	if !found {
		return t.base.RoundTrip(r)
	}
	private := r.Clone(r.Context())
	if l.header != "" {
		private.Header.Set("Authorization", l.header)
	}
	if l.token != "" && !strings.Contains(r.URL.Path, "/t/"+l.token+"/") { // a redirect may have the token already
		private.URL.Path = l.tokenAt + "/t/" + l.token + strings.TrimPrefix(r.URL.Path, l.tokenAt)
	}
	return t.base.RoundTrip(private)
}
