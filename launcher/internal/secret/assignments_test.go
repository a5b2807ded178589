package secret_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
)

func TestAssignsCredential(t *testing.T) {
	for want, files := range map[bool][]string{ // each is NAME=TEXT
		true: {
			`c.json={"n": 1, "api_key": "abc"}`, `c.json={"apiKey":"abc"}`, `c.json={"token": "0123456789abcdef"}`,
			`s.py=SECRET_KEY = 'x(1'`, `s.py=os.environ["HF_TOKEN"] = "hf_abc"`, `s.R=db_password <- "abc"`,
			"env.sh=export AWS_SECRET_ACCESS_KEY=abc/def", "c.yaml=db:\n  password: 1234", "c.ini=url = postgres://me:abc@db/x",
			"k.txt=sk-proj-abcdefghij0123456789", "c.yaml=openai:\n  key: sk-abcdefghij0123456789", "c.yaml=wandb_key: 0a1b",
			`s.py=HF = "hf_abcdefghijklmnopqrstuvwxyzABCD"`, `c.json={"Authorization": "Bearer abcdefghij012345"}`,
			"c.yaml=url: https://hooks.slack.com/services/T0/B0/abc", "c.xml=<password>abc</password>",
			`c.json={"password": "1234"}`, "token.pickle=\x00", "cookies.txt=# Netscape HTTP Cookie File",
		},
		false: {
			"a.txt=the bearer of a task-specific-learning-rate-schedule", `s.py=h = f"Bearer {token}"; hf_hub_download()`,
			"c.xml=<password>${P}</password><password></password>",
			`c.json={"max_tokens": 5, "key": "name", "token": "the", "secret": 3595, "password": 7, "eos_token": "</s>"}`,
			`s.py=api_key = os.environ["KEY"]; f(token=token); password = ""`, "env.sh=export TOKEN=$(cat t) API_KEY=${K}",
			"c.yaml=tokenizer: bert\nsort_key: name\npassword: null\nuse_token: true\nurl: http://db:80/a@b", "a.csv=token,password\na,b",
		},
	} {
		for _, file := range files {
			name, text, _ := strings.Cut(file, "=")
			name = filepath.Join(t.TempDir(), name)
			if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
				t.Fatal(err)
			}
			if got := secret.AssignsCredential(name); got != want {
				t.Errorf("%s: got %t, want %t", file, got, want)
			}
		}
	}
}
