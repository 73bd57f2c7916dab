/** The request that sets a drive's web address, which both the node's hints and the CLI spell out. */
import { shellWord } from '../base/index.js'

/** The ACME directory of the default certificate authority. */
export const LETS_ENCRYPT = 'https://acme-v02.api.letsencrypt.org/directory'

/** See `SetWebAddressRequest`. */
export interface WebRequest {
  name: string
  allowsLogin: boolean
  acmeUrl: string
}

/** Returns the end of a hint, with the command that sends this request. */
export function webCommandHint({ name, allowsLogin, acmeUrl }: WebRequest): string {
  const acme = ['', LETS_ENCRYPT].includes(acmeUrl) ? '' : ` --acme ${shellWord(acmeUrl)}`
  return `run: dps-node relay web ${name}${allowsLogin ? ' --login' : ''}${acme}`
}
