package python

import (
	"cmp"
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/cache"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
)

var (
	urlWithUser = lazyregexp.New(`https?://[^\s/"']+@[^\s"']+`)
	namesIndex  = lazyregexp.New(`(?m)^\s*(-i\b|--index-url|--no-index|index-url|\[\[(tool\.uv\.)?index\]\])`)
	notLetters  = lazyregexp.New(`[^A-Z0-9]`)
)

// configFiles returns the possible paths of a tool's configuration file, starting with the system-wide
// one.
func configFiles(name string) []string {
	home, _ := os.UserHomeDir()
	config, _ := os.UserConfigDir()
	return []string{filepath.Join("/etc", name), filepath.Join(home, ".config", name), filepath.Join(config, name)}
}

// userSettings returns the possible paths of the user's uv.toml. Later files take precedence.
func userSettings() []string { return append(configFiles("uv/uv.toml"), os.Getenv("UV_CONFIG_FILE")) }

// useRegistries finds the user's Python registries and their logins. The lists are the files that name the
// packages.
func (prep *Preparer) useRegistries(lists []string) {
	type index struct{ Name, URL string }
	var indexes []index
	texts := slices.Clone(prep.o.uv.Index)
	userFiles := userSettings()

	for _, file := range slices.Concat(lists, userFiles, []string{prep.Query.Nearest("uv.toml"), prep.Query.Nearest("pyproject.toml"), filepath.Join(prep.Query.Root, "pyproject.toml")}) {
		var config struct {
			Index []index
			Tool  struct{ UV struct{ Index []index } }
		}
		isTrusted := !prep.Query.Untrusted.IsSet() || slices.Contains(userFiles, file)
		read := localfs.ReadText
		getenv := os.Getenv
		if !isTrusted {
			read = prep.Query.ReadText
			getenv = prep.Getenv
		}

		data, _ := read(file) // most of the files are optional
		text := localfs.Expand(string(data), getenv)
		texts = append(texts, text)
		if toml.Unmarshal([]byte(text), &config) != nil {
			continue
		}

		for _, x := range slices.Concat(config.Index, config.Tool.UV.Index) {
			// A project can give its own URL to the name of the user's index.
			name := indexVariable(x.Name)
			isWithheld := func(name string) bool { return getenv(name) != os.Getenv(name) }
			if !isWithheld(name+"_PASSWORD") && !isWithheld(name+"_USERNAME") {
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

	if len(own) == 0 && !prep.o.uv.Is && !slices.ContainsFunc(texts, namesIndex.MatchString) {
		// Use pip's registries, so that a user of pip does not get a public package in place of a private
		// one.
		own = pipIndexes()
		for _, kv := range own {
			prep.uv = prep.uv.with(prep.Tools.Share(kv))
		}
	}

	prep.access.Logins.Ask = prep.uv.storedLogin
	for _, x := range indexes {
		name := indexVariable(x.Name)
		user := os.Getenv(name + "_USERNAME")
		password := os.Getenv(name + "_PASSWORD")
		if user+password != "" {
			prep.access.Logins.Add(x.URL, cache.Basic(user, password))
		}
	}
	prep.addLogins(strings.Join(append(own, texts...), "\n"))
}

// addLogins adds the logins of the URLs in a text.
func (prep *Preparer) addLogins(text string) {
	for _, address := range urlWithUser.FindAllString(text, -1) {
		if u, err := url.Parse(address); err == nil {
			password, _ := u.User.Password()
			prep.access.Logins.Add(address, cache.Basic(u.User.Username(), password))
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
	all := localfs.Settings(os.Getenv, slices.Concat([]string{"/etc/pip.conf", filepath.Join(home, ".pip", "pip.conf")}, configFiles("pip/pip.conf"), configFiles("pip/pip.ini"), []string{os.Getenv("PIP_CONFIG_FILE")})...)
	for key, name := range map[string]string{"index-url": "INDEX_URL", "extra-index-url": "EXTRA_INDEX_URL"} {
		if value := cmp.Or(os.Getenv("PIP_"+name), all[key]); value != "" {
			env = append(env, "UV_"+name+"="+value)
		}
	}
	return env
}

// uvProhibition returns the user's setting of uv if it has one of the given values. The variable takes precedence
// over the key in a configuration file.
func uvProhibition(variable, key string, values []string) (p cache.Prohibition) {
	if value := os.Getenv(variable); value != "" {
		if slices.Contains(values, strings.ToLower(value)) {
			return cache.Prohibition(variable + "=" + value)
		}
		return ""
	}

	files := configFiles("uv/uv.toml")
	if file := os.Getenv("UV_CONFIG_FILE"); file != "" {
		files = []string{file}
	} else if cache.VariableProhibition("UV_NO_CONFIG") != "" {
		return ""
	}
	for _, file := range files {
		var config map[string]any
		text, _ := localfs.ReadText(file) // a missing file has no settings
		if toml.Unmarshal(text, &config) != nil || config[key] == nil {
			continue
		}
		p = ""
		if slices.Contains(values, fmt.Sprint(config[key])) {
			p = cache.Prohibition(fmt.Sprintf("the setting %s in %s", key, file))
		}
	}
	return p
}

// uvOffline returns the setting that forbids downloading Python packages.
func uvOffline() cache.Prohibition { return uvProhibition("UV_OFFLINE", "offline", cache.TrueValues) }

// noPythonDownloads returns the setting that forbids downloading Python itself.
func noPythonDownloads() cache.Prohibition {
	return cmp.Or(uvProhibition("UV_PYTHON_DOWNLOADS", "python-downloads", []string{"never", "false", "0"}), uvOffline())
}
