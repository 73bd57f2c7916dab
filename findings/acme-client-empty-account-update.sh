#!/usr/bin/env bash
# acme-client 5.4.0 and Pebble 2.4.0: an account can be created, but not opened again with its key.
#
# Guess:     a second `createAccount` with the same key returns the existing account (RFC 8555, 7.3.1),
#            so a client only has to store its key to renew a certificate.
# Behaviour: the client follows the server's 200 with an account update. Without a contact address,
#            that update changes nothing, and Pebble rejects it. The client knows the account's URL by
#            then, and can use it. With a contact address, the call succeeds.
# Seen:      first=ok second=rejected order=ok with-contact=ok
# For us:    we give no contact address, so every renewal failed. src/gateway/tls/acme.ts ignores the
#            error once the account has been found.
#
# Needs Go, openssl, npm and Node.js. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'kill $(jobs -p) 2>/dev/null; wait; rm -rf "$work"' EXIT
cd "$work"
# Its old dependencies need this flag since Go 1.23.
GOBIN=$work go install -ldflags=-checklinkname=0 github.com/letsencrypt/pebble/v2/cmd/pebble@v2.4.0
npm install --silent --no-save --prefix . acme-client@5.4.0 axios@1.23.0
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=pebble \
  -addext subjectAltName=IP:127.0.0.1 -keyout key.pem -out cert.pem 2>/dev/null
echo '{"pebble":{"listenAddress":"127.0.0.1:24000","certificate":"cert.pem","privateKey":"key.pem"}}' >config.json
PEBBLE_WFE_NONCEREJECT=0 ./pebble -config config.json >log 2>&1 &
for _ in $(seq 60); do grep -q 'ACME directory available' log && break; sleep 1; done
cat >main.cjs <<'JS'
const acme = require('acme-client')
const outcome = (call) => call.then(() => 'ok', (error) => (console.error(error.message), 'rejected'))
acme.crypto.createPrivateEcdsaKey().then(async (accountKey) => {
  const client = () => new acme.Client({ directoryUrl: 'https://127.0.0.1:24000/dir', accountKey })
  const agreed = () => ({ termsOfServiceAgreed: true })
  const first = await outcome(client().createAccount(agreed()))
  const again = client()
  const second = await outcome(again.createAccount(agreed()))
  const order = await outcome(again.createOrder({ identifiers: [{ type: 'dns', value: 'drive.example.org' }] }))
  const contact = await outcome(client().createAccount({ ...agreed(), contact: ['mailto:anna@example.org'] }))
  console.log(`first=${first} second=${second} order=${order} with-contact=${contact}`)
})
JS
seen=$(no_proxy=127.0.0.1 NODE_EXTRA_CA_CERTS=cert.pem node main.cjs)
echo "$seen"
[ "$seen" = 'first=ok second=rejected order=ok with-contact=ok' ]
