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
	name = withoutBackupSuffix(name)
	switch {
	case HasDirName(parent + "/" + name), isOfTool(parent, name):
		return true
	case isInstalled(file):
		return false
	}
	return isKeyStore(name) || ((isDotenv(name) || isCredentials(name)) && !isExample(name))
}

// split returns the last two elements of a path, in lower case.
func split(file string) (parent, name string) {
	return strings.ToLower(path.Base(path.Dir(file))), strings.ToLower(path.Base(file))
}

// withoutBackupSuffix returns the name of the file that an editor or the user has copied to the given name.
func withoutBackupSuffix(name string) string {
	switch ext := path.Ext(name); ext {
	case ".bak", ".backup", ".old", ".orig", ".save", ".swp":
		return strings.TrimSuffix(name, ext)
	}
	return strings.TrimSuffix(name, "~")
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

// isDotenv reports whether a file has a name such as .env.local, .envrc.private or prod.env.
func isDotenv(name string) bool {
	return strings.HasPrefix(name, ".env.") || strings.HasPrefix(name, ".envrc.") || strings.HasSuffix(name, ".env")
}

// isCredentials reports whether a file of settings is called after the secrets in it, as secrets.yaml,
// aws_credentials.json and api_key.txt are. Names such as secret_sharing.yaml and credentials.py are not.
func isCredentials(name string) bool {
	stem, _, _ := strings.Cut(strings.TrimPrefix(name, "."), ".")
	switch path.Ext(name) {
	case ".json", ".yaml", ".yml", ".toml", ".ini", ".cfg", ".conf", ".properties", ".txt":
		// The stem decides.
	default:
		return name == "credentials"
	}

	stem = "_" + strings.ReplaceAll(stem, "-", "_")
	hasEnd := func(end string) bool { return strings.HasSuffix(stem, end) }
	isOfGoogle := strings.HasPrefix(stem, "_client_secret_")
	return isOfGoogle || slices.ContainsFunc([]string{"_secret", "_secrets", "_credentials", "_password", "_api_key", "_api_keys", "_apikey"}, hasEnd)
}

// isExample reports whether a file shows the form of the real one, as .env.example does.
func isExample(name string) bool {
	for word := range strings.SplitSeq(name, ".") {
		switch word {
		case "example", "sample", "template", "dist":
			return true
		}
	}
	return false
}
