package cli

import (
	"cmp"
	"context"

	"github.com/spf13/cobra"

	"github.com/quorate/quorate/docs/reference/schema"
)

// ClientFile is the content of client.yaml. It is exported for the generator of the configuration
// reference.
type ClientFile = clientConfig

func schemaCommand() command {
	return command{
		use: "schema [FORMAT]", args: cobra.MatchAll(cobra.MaximumNArgs(1), cobra.OnlyValidArgs), flags: printSchema,
		short: "Print the JSON Schema of a configuration file",
		long: `Print a JSON Schema that editors use to complete and check a configuration file.
This command needs no running witness.

FORMAT selects the kind of configuration file. The default is "quorate", the file that
defines your hosts and clusters. The other values are witnessd, agent, appliance and
client. For example, "agent" selects agent.yaml.

To use the schema with yaml-language-server, save it next to the configuration file,
and add this comment as the first line of that file:

  # yaml-language-server: $schema=quorate.schema.json`,
		example: "  witnessctl config schema > quorate.schema.json\n" +
			"  witnessctl config schema agent > agent.schema.json",
	}
}

// printSchema returns the action of `config schema`, which prints the JSON Schema of one kind of
// configuration file.
func printSchema(c *cobra.Command) action {
	c.ValidArgs = schema.Formats
	return func(_ context.Context, args []string) error {
		raw, err := schema.Read(cmp.Or(optionalArg(args, 0), schema.Formats[0]))
		if err != nil {
			return err
		}
		_, err = c.OutOrStdout().Write(raw)
		return err
	}
}
