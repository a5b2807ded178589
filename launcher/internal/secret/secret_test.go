package secret_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
)

func TestNames(t *testing.T) {
	const secrets = `.env .ENV sub/.env.local prod.env .env.bak .env~ .envrc .Renviron .pgpass .netrc .my.cnf .git-credentials
		kaggle.json credentials credentials.json aws_credentials.json secrets.yaml secrets.prod.yml db-secret.yaml
		.streamlit/secrets.toml client_secret_12.apps.json api_key.txt password.txt .ssh/config a/.aws/sub/x .docker/config.json
		.config/gcloud/legacy/x .dvc/config.local .cache/huggingface/token me.p12 me.keytab app-keystore.jks sites.toml
		node_modules/p/.env .env-prod .env_local #.env# credentials_prod.json .ipynb_checkpoints/kaggle-checkpoint.json`
	const others = `tokenizer.json added_tokens.json special_tokens_map.json tokens.txt tokens.json token.txt token.json
		credentials.py secrets.py secrets.R token.c secrets/__init__.py credentials/base.py secrets-1.0.whl credentials.jar
		secret_sharing.yaml credentials.csv passwords.txt .env.example .env.local.sample example.env secrets.example.yaml
		environment.yml env env.py gym.env/world.py .docker/Dockerfile truststore.jks id_ed25519.pub cert.pem .npmrc
		.env.py .env.d.ts .env_example the_secret.txt reset_password.json
		node_modules/p/credentials.json lib/site-packages/p/test.env`

	for list, want := range map[string]bool{secrets: true, others: false} {
		for name := range strings.FieldsSeq(list) {
			if got := secret.Is(name, []byte("some text\n")); got != want {
				t.Errorf("Is(%s) = %v, want %v", name, got, want)
			}
		}
	}
}

func TestContent(t *testing.T) {
	_, key, err := ed25519.GenerateKey(nil)
	must(t, err)
	der, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	block, err := ssh.MarshalPrivateKey(key, "")
	must(t, err)
	pkcs8 := string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}))
	account, err := json.Marshal(map[string]string{"type": "service_account", "private_key": pkcs8})
	must(t, err)
	body := strings.Repeat("QUJD", 16)
	certificates := strings.Repeat("-----BEGIN CERTIFICATE-----\n"+body+"\n-----END CERTIFICATE-----\n", 500)

	for _, c := range []struct {
		name, content string
		want          bool
	}{
		{"deploy_key", string(pem.EncodeToMemory(block)), true},
		{"notes.txt", "my key:\r\n" + strings.ReplaceAll(pkcs8, "\n", "\r\n"), true},
		{"project-4711.json", string(account), true},
		{"values.yaml", "key: |\n  " + strings.ReplaceAll(pkcs8, "\n", "\n  "), true},
		{"settings.py", "KEY = '''" + pkcs8 + "'''", true},
		{"old", "\n-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-128-CBC,00FF\n\n" + body, true},
		{"backup.asc", "\n-----BEGIN PGP PRIVATE KEY BLOCK-----\n\n" + body, true},
		{"putty", "PuTTY-User-Key-File-3: ssh-ed25519\nPrivate-Lines: 1\n" + body, true},
		{"age.txt", "# created\nAGE-SECRET-KEY-1" + strings.Repeat("Q", 58), true},
		{"cluster.yaml", "users:\n- user:\n    client-key-data: " + base64.StdEncoding.EncodeToString([]byte(pkcs8)), true},
		{"bundle.pem", certificates + pkcs8, true},
		{"me.der", string(der), true},
		{".npmrc", "//registry.example/:_authToken=abc", true},
		{"environment.yml", "channels: [https://me:abc@conda.example/x]", true},
		{".git/config", "url = https://abc@git.example/x", true},
		{".npmrc.bak", "_authToken=abc", true},
		{".env copy", "A=1", true},
		{"db_password.txt", "hunter2\n", true},
		{"commented.sh", "# " + strings.ReplaceAll(pkcs8, "\n", "\n# "), true},
		{"token.json", `{"refresh_token": "abc"}`, true},
		{"hf_token.txt", "hf_abcdefghijklmnopqrstuvwxyz\n", true},
		{"me_accessKeys.csv", "Access key ID,Secret access key\na,b\n", true},

		{"bundle.pem", certificates, false},
		{"bos_token.txt", "<|begin_of_text|>", false},
		{"deck.key", "*KEYWORD\n*NODE\n", false},
		{"parser.py", `if line == "-----BEGIN PRIVATE KEY-----":` + "\n    return parse_the_rest_of_the_file_as_a_key_in_base64(f)", false},
		{"README.md", "Paste it:\n-----BEGIN PRIVATE KEY-----\n...\n-----END PRIVATE KEY-----", false},
		{"token.txt", "<blank>\nsupercalifragilistic\n", false},
		{"environment.yml", "channels: [https://me:${TOKEN}@conda.example/x]", false},
		{"lib/site-packages/mock/keys.py", "KEY = '''" + pkcs8 + "'''", false},
	} {
		if got := secret.Is(c.name, []byte(c.content)); got != c.want {
			t.Errorf("Is(%s, %.60q) = %v, want %v", c.name, c.content, got, c.want)
		}

		file := filepath.Join(t.TempDir(), c.name)
		must(t, os.MkdirAll(filepath.Dir(file), 0o700))
		must(t, os.WriteFile(file, []byte(c.content), 0o600))
		if got := secret.IsLocal(file, int64(len(c.content))); got != c.want {
			t.Errorf("IsLocal(%s) with %.60q = %v, want %v", c.name, c.content, got, c.want)
		}

		// A site selects the files to examine by these two signs.
		hasMarker := slices.ContainsFunc(secret.KeyMarkers(), func(marker string) bool { return strings.Contains(c.content, marker) })
		hasName := secret.HasName(c.name) || secret.SuggestsContent(c.name)
		if c.want && !hasMarker && !hasName {
			t.Errorf("%s is a secret, but neither its name nor a marker suggests that", c.name)
		}
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
