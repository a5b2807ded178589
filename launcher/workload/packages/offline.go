package packages

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/conda"
)

// A prohibition names the user's setting that forbids a kind of download. The empty value allows it.
type prohibition string

// check returns an error if the download of the named item is forbidden.
func (p prohibition) check(item string) error {
	if p == "" {
		return nil
	}
	return hint.Errorf(fmt.Errorf("%s forbids downloading %s", p, item), "to allow the download, remove that setting for one run")
}

// trueValues are the spellings of true in the settings of package managers.
var trueValues = []string{"1", "true", "yes", "on", "y", "t"}

// variableProhibition returns the first of the variables that is true.
func variableProhibition(names ...string) prohibition {
	for _, name := range names {
		if value := os.Getenv(name); slices.Contains(trueValues, strings.ToLower(value)) {
			return prohibition(name + "=" + value)
		}
	}
	return ""
}

// uvProhibition returns the user's setting of uv if it has one of the given values. The variable takes precedence
// over the key in a configuration file.
func uvProhibition(variable, key string, values []string) (p prohibition) {
	if value := os.Getenv(variable); value != "" {
		if slices.Contains(values, strings.ToLower(value)) {
			return prohibition(variable + "=" + value)
		}
		return ""
	}

	files := configFiles("uv/uv.toml")
	if file := os.Getenv("UV_CONFIG_FILE"); file != "" {
		files = []string{file}
	} else if variableProhibition("UV_NO_CONFIG") != "" {
		return ""
	}
	for _, file := range files {
		var config map[string]any
		text, _ := readSmall(file) // a missing file has no settings
		if toml.Unmarshal(text, &config) != nil || config[key] == nil {
			continue
		}
		p = ""
		if slices.Contains(values, fmt.Sprint(config[key])) {
			p = prohibition(fmt.Sprintf("the setting %s in %s", key, file))
		}
	}
	return p
}

// uvOffline returns the setting that forbids downloading Python packages.
func uvOffline() prohibition { return uvProhibition("UV_OFFLINE", "offline", trueValues) }

// noPythonDownloads returns the setting that forbids downloading Python itself.
func noPythonDownloads() prohibition {
	return cmp.Or(uvProhibition("UV_PYTHON_DOWNLOADS", "python-downloads", []string{"never", "false", "0"}), uvOffline())
}

// npmOffline returns the setting that forbids downloading npm packages.
func npmOffline() prohibition {
	if p := variableProhibition("npm_config_offline", "NPM_CONFIG_OFFLINE"); p != "" {
		return p
	}
	if file := npmUserConfig(); settings(os.Getenv, file)["offline"] == "true" {
		return prohibition("the setting offline in " + file)
	}
	return ""
}

// npmUserConfig returns the path of the user's .npmrc.
func npmUserConfig() string {
	home, _ := os.UserHomeDir() // without a home directory, the file does not exist
	return cmp.Or(os.Getenv("NPM_CONFIG_USERCONFIG"), os.Getenv("npm_config_userconfig"), filepath.Join(home, ".npmrc"))
}

// condaOffline returns the setting that forbids downloading conda packages.
func condaOffline(s *conda.Settings) prohibition {
	if s.Offline() {
		return "the setting offline in your conda configuration"
	}
	return variableProhibition("CONDA_OFFLINE", "MAMBA_OFFLINE")
}
