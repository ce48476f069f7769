// Checks the OpenAPI descriptions in the arguments against Redocly's strictest rules, and prints the problems.
import { createConfig, lint } from "@redocly/openapi-core";

const config = await createConfig({ extends: ["recommended-strict"] });
for (const ref of process.argv.slice(2)) {
  for (const p of await lint({ ref, config })) console.log(ref, p.location[0].pointer, p.ruleId, p.message);
}
