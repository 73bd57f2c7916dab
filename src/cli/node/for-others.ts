/** Tells how other machines open the drive. */
import type { DriveAddress } from '../../contract/index.js'
import type { CommandContext } from '../api/context.js'

/**
 * Returns a QR code, the address, and what to do about the warning of the browser.
 *
 * @param login returns the fragment of a new login, like `#login=…`. Without it, the lines contain no secret
 */
export async function linesForOthers(
  context: Pick<CommandContext, 'bold'>,
  { url, ca, otherUrls }: DriveAddress,
  login?: () => string | Promise<string>,
): Promise<string[]> {
  const { qrCode } = await import('../cluster/qr-code.js')
  // A login works once, so the phone and the laptop each get their own.
  const address = async () => (login === undefined ? url : `${url}/${await login()}`)
  return [
    qrCode(await address()),
    `In your network ${context.bold(await address())}`,
    ...(otherUrls.length > 0 ? [`Also at ${otherUrls.join(', ')}`] : []),
    ...(login ? ['The QR code and the address each log you in once, within an hour.'] : []),
    ...(ca === ''
      ? []
      : [
          'The browser warns of the certificate: choose "Advanced" or "Details", and go on.',
          `To end the warning, open ${url}/#trust. The fingerprint (SHA-256) is`,
          `  ${ca}`,
        ]),
  ]
}
