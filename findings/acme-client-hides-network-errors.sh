#!/usr/bin/env bash
# acme-client 5.4.0: an unreachable certificate authority is reported as a TypeError.
#
# Guess:     after its retries, the client rejects with the network error, here ECONNREFUSED.
# Behaviour: its retry interceptor checks the status of a response that doesn't exist, and that
#            TypeError replaces the network error. Without the interceptors, the cause is reported.
# Seen:      default=TypeError without-interceptors=ECONNREFUSED
# For us:    src/gateway/tls/acme.ts removes the interceptors, so that `status` shows the cause.
#
# Needs npm and Node.js. Exits with 1 if the behaviour has changed.
set -euo pipefail
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"
npm install --silent --no-save --prefix . acme-client@5.4.0 axios@1.23.0
cat >main.cjs <<'JS'
const acme = require('acme-client')
// Only shortens the run: the default waits 75 s in total.
acme.axios.defaults.acmeSettings.retryDefaultDelay = 0.01
async function failure() {
  const accountKey = await acme.crypto.createPrivateEcdsaKey()
  const client = new acme.Client({ directoryUrl: 'https://127.0.0.1:9/dir', accountKey })
  const error = await client.createAccount({ termsOfServiceAgreed: true }).catch((thrown) => thrown)
  console.error(error.message)
  return error.code ?? error.name
}
failure().then(async (first) => {
  acme.axios.interceptors.request.clear()
  acme.axios.interceptors.response.clear()
  console.log(`default=${first} without-interceptors=${await failure()}`)
})
JS
seen=$(no_proxy=127.0.0.1 node main.cjs)
echo "$seen"
[ "$seen" = 'default=TypeError without-interceptors=ECONNREFUSED' ]
