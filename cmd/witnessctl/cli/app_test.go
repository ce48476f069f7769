package cli

import (
	"strings"
	"testing"

	"github.com/quorate/quorate/test/must"
)

func TestPromptEndsItsLineIfInputIsPiped(t *testing.T) {
	for _, input := range []string{"secret\n", ""} {
		var prompts strings.Builder
		a := &app{stdin: strings.NewReader(input), err: &prompts}
		_, err := a.promptLine("Password: ", true)
		must.Equal(t, err != nil, input == "")
		must.Equal(t, prompts.String(), "Password: \n")
	}
}
