package secret

import (
	"path"
	"slices"
	"strings"
)

// HasDirName reports whether the end of a slash-separated path makes a directory a secret, with everything in it.
func HasDirName(dir string) bool {
	parent, name := split(dir)
	switch name {
	case ".ssh", ".gnupg", ".aws", ".azure", ".kube", ".globus", ".kaggle", ".secrets", ".credentials", ".password-store", ".env":
		return true
	}
	return parent == ".config" && (name == "gcloud" || name == "gh" || name == "rclone")
}

// HasName reports whether the end of a slash-separated path makes a file or a link a secret, whatever it contains.
func HasName(file string) bool {
	parent, name := split(file)
	switch {
	case HasDirName(parent + "/" + name), isOfTool(parent, name):
		return true
	case isInstalled(file):
		return false
	}
	return isKeyStore(name) || ((isDotenv(name) || isCredentials(name)) && !isExample(name))
}

// split returns the last two elements of a path, in lower case. For a backup, the name is that of the original.
func split(file string) (parent, name string) {
	parent = strings.ToLower(path.Base(path.Dir(file)))
	name = strings.ToLower(path.Base(file))

	name = strings.Trim(name, "#~")
	switch ext := path.Ext(name); ext {
	case ".bak", ".backup", ".old", ".orig", ".save", ".swp":
		name = strings.TrimSuffix(name, ext)
	}
	for _, mark := range []string{"-checkpoint", " - copy", " copy", " (copy)", " (1)"} {
		name = strings.Replace(name, mark, "", 1)
	}
	return parent, name
}

// isOfTool reports whether a common tool keeps its credentials in a file of this name.
func isOfTool(parent, name string) bool {
	switch name {
	case ".envrc", ".renviron", ".netrc", "_netrc", ".git-credentials", ".smbcredentials", ".vault-token", ".terraformrc",
		".pgpass", "pgpass.conf", ".my.cnf", ".mylogin.cnf", "jmxremote.password", ".htpasswd",
		".s3cfg", ".boto", ".passwd-s3fs", "rclone.conf", ".rclone.conf", "kubeconfig", ".dockercfg", ".databrickscfg",
		"kaggle.json", ".comet.config", ".httr-oauth", ".synapseconfig", ".cdsapirc", ".ecmwfapirc", "sites.toml":
		return true
	}

	switch parent + "/" + name {
	case ".docker/config.json", ".dvc/config.local", "huggingface/token", ".huggingface/token", "huggingface/stored_tokens":
		return true
	}
	return false
}

// isKeyStore reports whether a file has the name of a binary format for private keys. A trust store has none.
func isKeyStore(name string) bool {
	switch path.Ext(name) {
	case ".ppk", ".p12", ".pfx", ".keystore", ".keytab":
		return true
	}
	return strings.HasSuffix(name, "keystore.jks")
}

// isDotenv reports whether a file has a name such as .env.local, .env-prod, .envrc.private or prod.env.
func isDotenv(name string) bool {
	switch path.Ext(name) {
	case ".py", ".js", ".mjs", ".ts", ".r", ".jl", ".php": // source code
		return false
	}
	hasStart := func(start string) bool { return strings.HasPrefix(name, start) }
	return strings.HasSuffix(name, ".env") || slices.ContainsFunc([]string{".env.", ".env-", ".env_", ".envrc."}, hasStart)
}

// isCredentials reports whether a file of settings is called after the secrets in it, as secrets.yaml,
// aws_credentials.json and api_key.txt are. Names such as secret_sharing.yaml and the_secret.txt are not.
func isCredentials(name string) bool {
	stem := stemOf(name)
	hasEnd := func(end string) bool { return strings.HasSuffix("_"+stem, end) }
	hasStart := func(start string) bool { return strings.HasPrefix(stem, start) }
	isOfAnyFormat := slices.Contains([]string{"secret", "secrets", "password"}, stem) ||
		slices.ContainsFunc([]string{"_credentials", "_api_key", "_api_keys", "_apikey"}, hasEnd)

	switch path.Ext(name) {
	case ".json", ".yaml", ".yml", ".toml", ".ini", ".cfg", ".conf", ".properties":
		return isOfAnyFormat || slices.ContainsFunc([]string{"_secret", "_secrets"}, hasEnd) ||
			slices.ContainsFunc([]string{"client_secret_", "credentials_", "secrets_"}, hasStart)
	case ".txt":
		return isOfAnyFormat
	}
	return name == "credentials"
}

// stemOf returns a name without its extensions and a leading point, and with underscores for its hyphens.
func stemOf(name string) string {
	stem, _, _ := strings.Cut(strings.TrimPrefix(name, "."), ".")
	return strings.ReplaceAll(stem, "-", "_")
}

// isExample reports whether a file shows the form of the real one, as .env.example does.
func isExample(name string) bool {
	isSeparator := func(r rune) bool { return r == '.' || r == '_' || r == '-' }
	for word := range strings.FieldsFuncSeq(name, isSeparator) {
		switch word {
		case "example", "sample", "template", "dist":
			return true
		}
	}
	return false
}
