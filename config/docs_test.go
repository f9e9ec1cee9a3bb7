package config

import (
	"os"
	"strings"
	"testing"
)

// docs/configuration.md has every setting.
func TestEverySettingIsDocumented(t *testing.T) {
	t.Parallel()
	page, err := os.ReadFile("../docs/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## Settings\n")
	for _, name := range append([]string{fileVariable, gatewayPort}, names...) {
		if !strings.Contains(section, "`"+name+"`") {
			t.Errorf("the section Settings does not have `%s`", name)
		}
	}
}
