// Runs oidc-provider with its defaults at https://ADDRESS. The library leaves the sign-in form to
// the application. Here, the form has one link for each user.
// Usage: node provider.mjs ADDRESS CERT KEY REDIRECT_URI...
import { readFileSync } from 'node:fs'
import { createServer } from 'node:https'
import Provider from 'oidc-provider'

const [address, cert, key, ...redirect_uris] = process.argv.slice(2)
const groups = { dora: ['staff', 'dba'], eve: ['staff'] }
const provider = new Provider(`https://${address}`, {
  clients: [
    { client_id: 'public', token_endpoint_auth_method: 'none', redirect_uris },
    { client_id: 'confidential', client_secret: 'a b+c:%', redirect_uris },
  ],
  claims: { email: ['email', 'email_verified'], groups: ['groups'] },
  features: { devInteractions: { enabled: false } },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.org`, email_verified: true, groups: groups[sub] }) }),
})
const protocol = provider.callback()

createServer({ cert: readFileSync(cert), key: readFileSync(key) }, async (req, res) => {
  const [path, accountId] = req.url.split('?')
  if (!path.startsWith('/interaction/')) return protocol(req, res)
  if (!accountId) return res.setHeader('Content-Type', 'text/html').end('<link rel=icon href=data:,><a href=?dora>dora</a> <a href=?eve>eve</a> <a href=?cancel>cancel</a>')
  if (!groups[accountId]) return provider.interactionFinished(req, res, { error: 'access_denied' })
  const { params } = await provider.interactionDetails(req, res), grant = new provider.Grant({ accountId, clientId: params.client_id })
  grant.addOIDCScope(params.scope)
  provider.interactionFinished(req, res, { login: { accountId }, consent: { grantId: await grant.save() } })
}).listen(443, address)
