package packages

import (
	"cmp"
	"context"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"

	"github.com/jdx/go-netrc"
	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// logins holds the user's passwords and tokens for registries, read from the settings of uv, pip and npm.
// They are used only for downloads to this machine. Each is sent only to the host that it belongs to, and
// none is written to disk.
type logins struct {
	list []login
	uv   *tool // provides the logins of "uv auth login"; may be nil
}

type login struct {
	host, path string
	secure     bool   // use only with https
	header     string // value of the Authorization header
}

// header returns the Authorization header for a download from u, or "" if there is no login. Among the
// logins for u's host it chooses the one whose path has the longest common prefix with u's path, because
// files are seldom below the path of their index. If there is none, it tries .netrc and then uv.
func (l *logins) header(ctx context.Context, u *url.URL) string {
	best, longest := "", -1
	for _, one := range l.list {
		n := 0
		for n < min(len(one.path), len(u.Path)) && one.path[n] == u.Path[n] {
			n++
		}
		if strings.EqualFold(one.host, u.Host) && (u.Scheme == "https" || !one.secure) && n > longest {
			best, longest = one.header, n
		}
	}
	if best != "" {
		return best
	}
	home, _ := os.UserHomeDir()
	if file, err := netrc.Parse(cmp.Or(os.Getenv("NETRC"), filepath.Join(home, ".netrc"))); err == nil {
		if m := file.Machine(u.Hostname()); m != nil {
			return basic(m.Get("login"), m.Get("password"))
		}
	}
	if l.uv == nil {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	cmd := exec.CommandContext(ctx, l.uv.path, "auth", "helper", "--protocol=bazel", "get")
	cmd.Env, cmd.Stdin = l.uv.env, strings.NewReader(fmt.Sprintf(`{"uri": %q}`, u))
	var answer struct {
		Headers struct{ Authorization []string }
	}
	if out, err := cmd.Output(); err != nil || json.Unmarshal(out, &answer) != nil {
		return ""
	}
	return cmp.Or(answer.Headers.Authorization...)
}

func basic(user, password string) string {
	return "Basic " + base64.StdEncoding.EncodeToString([]byte(user+":"+password))
}

func (l *logins) add(address, header string) {
	if u, err := url.Parse(address); err == nil {
		l.list = append(l.list, login{u.Host, u.Path, u.Scheme == "https", header})
	}
}

var (
	urlWithUser = lazyregexp.New(`https?://[^\s/"']+@[^\s"']+`)
	variable    = lazyregexp.New(`\$\{\w+\}`)
	setting     = lazyregexp.New(`(?m)^[ \t]*([^#;=\s]+)[ \t]*=[ \t]*(.*(?:\n[ \t]+https?://.*)*)`)
	namesIndex  = lazyregexp.New(`(?m)^\s*(-i\b|--index-url|--no-index|index-url|\[\[(tool\.uv\.)?index\]\])`)
	notLetters  = lazyregexp.New(`[^A-Z0-9]`)
)

// expanded returns the text of a file with each ${NAME} replaced by the result of getenv. It returns
// "" if the file cannot be read.
func expanded(file string, getenv func(string) string) string {
	text, _ := readSmall(file)
	return variable.ReplaceAllStringFunc(string(text), func(name string) string { return os.Expand(name, getenv) })
}

// settings parses KEY = VALUE lines, as in the configuration files of npm and pip. Later files take
// precedence.
func settings(getenv func(string) string, files ...string) map[string]string {
	all := make(map[string]string)
	for _, file := range files {
		for _, m := range setting.FindAllStringSubmatch(expanded(file, getenv), -1) {
			all[m[1]] = strings.Trim(strings.Join(strings.Fields(m[2]), " "), `"'`)
		}
	}
	return all
}

// readNPM adds the logins in the user's .npmrc and in the .npmrc in dir. The second file gets its variables from
// getenv.
func (l *logins) readNPM(dir string, getenv func(string) string) {
	all := settings(os.Getenv, npmUserConfig())
	maps.Copy(all, settings(getenv, filepath.Join(dir, ".npmrc")))
	for key, value := range all {
		switch address, name, _ := cutLast(key, ":"); name {
		case "_authToken":
			l.add(address, "Bearer "+value)
		case "_auth":
			l.add(address, "Basic "+value)
		case "_password":
			password, _ := base64.StdEncoding.DecodeString(value)
			l.add(address, basic(all[address+":username"], string(password)))
		}
	}
}

// configFiles returns the possible paths of a tool's configuration file, starting with the system-wide
// one.
func configFiles(name string) []string {
	home, _ := os.UserHomeDir()
	config, _ := os.UserConfigDir()
	return []string{filepath.Join("/etc", name), filepath.Join(home, ".config", name), filepath.Join(config, name)}
}

// useRegistries finds the user's Python registries and their logins. The lists are the files that name the
// packages.
func (w *preparation) useRegistries(lists []string) {
	type index struct{ Name, URL string }
	var indexes []index
	texts := slices.Clone(w.opts.uv.Index)
	userFiles := append(configFiles("uv/uv.toml"), os.Getenv("UV_CONFIG_FILE"))
	for _, file := range slices.Concat(lists, userFiles, []string{w.opts.nearest("uv.toml"), w.opts.nearest("pyproject.toml"), filepath.Join(w.opts.Root, "pyproject.toml")}) {
		var config struct {
			Index []index
			Tool  struct{ UV struct{ Index []index } }
		}
		isTrusted := !w.opts.Untrusted.IsSet() || slices.Contains(userFiles, file)
		getenv := os.Getenv
		if !isTrusted {
			getenv = w.getenv
		}
		text := expanded(file, getenv)
		texts = append(texts, text)
		if toml.Unmarshal([]byte(text), &config) != nil {
			continue
		}
		for _, x := range slices.Concat(config.Index, config.Tool.UV.Index) {
			// A project can give its own URL to the name of the user's index.
			password := indexVariable(x.Name) + "_PASSWORD"
			if isTrusted || w.getenv(password) != "" || os.Getenv(password) == "" {
				indexes = append(indexes, x)
			}
		}
	}
	own := strings.Fields(os.ExpandEnv("$UV_INDEX $UV_DEFAULT_INDEX $UV_INDEX_URL $UV_EXTRA_INDEX_URL"))
	for _, word := range own {
		if name, address, ok := strings.Cut(word, "="); ok {
			indexes = append(indexes, index{name, address})
		}
	}
	if len(own) == 0 && !w.opts.uv.Is && !slices.ContainsFunc(texts, namesIndex.MatchString) {
		// Use pip's registries, so that a user of pip does not get a public package in place of a private
		// one.
		own = pipIndexes()
		w.uv.env = append(w.uv.env, own...)
	}
	w.logins.uv = w.uv
	for _, x := range indexes {
		name := indexVariable(x.Name)
		if user, password := os.Getenv(name+"_USERNAME"), os.Getenv(name+"_PASSWORD"); user+password != "" {
			w.logins.add(x.URL, basic(user, password))
		}
	}
	for _, address := range urlWithUser.FindAllString(strings.Join(append(own, texts...), "\n"), -1) {
		if u, err := url.Parse(address); err == nil {
			password, _ := u.User.Password()
			w.logins.add(address, basic(u.User.Username(), password))
		}
	}
}

// indexVariable returns the prefix of the variables with the login for the named index.
func indexVariable(index string) string {
	return "UV_INDEX_" + notLetters.ReplaceAllString(strings.ToUpper(index), "_")
}

// pipIndexes returns the registries in pip's settings as environment variables for uv, which does not read
// pip's settings.
func pipIndexes() (env []string) {
	home, _ := os.UserHomeDir()
	all := settings(os.Getenv, slices.Concat([]string{"/etc/pip.conf", filepath.Join(home, ".pip", "pip.conf")}, configFiles("pip/pip.conf"), configFiles("pip/pip.ini"), []string{os.Getenv("PIP_CONFIG_FILE")})...)
	for key, name := range map[string]string{"index-url": "INDEX_URL", "extra-index-url": "EXTRA_INDEX_URL"} {
		if value := cmp.Or(os.Getenv("PIP_"+name), all[key]); value != "" {
			env = append(env, "UV_"+name+"="+value)
		}
	}
	return env
}
