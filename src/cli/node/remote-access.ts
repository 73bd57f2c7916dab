/** Prints instructions for opening the drive from other machines. */
import type { DriveAddress } from '../../api-protocol/index.js'
import type { CommandContext } from '../api/context.js'

/**
 * Returns the lines to print: how to deal with the browser's certificate warning, the drive's
 * address, and a QR code. The code fills the screen, so it comes last.
 *
 * @param login returns the URL fragment of a new login, such as `#login=…`. If omitted, the lines
 *   contain no secrets
 */
export async function remoteAccessLines(
  context: Pick<CommandContext, 'bold' | 'colors' | 'out'>,
  { url, ca, otherUrls }: DriveAddress,
  login?: () => string | Promise<string>,
): Promise<string[]> {
  const { qrCode } = await import('../output/qr-code.js')
  // Each login works only once, so the QR code (for a phone) and the address (for a laptop) get
  // separate ones.
  const address = async () => (login === undefined ? url : `${url}/${await login()}`)
  return [
    ...(ca === ''
      ? []
      : [
          'Your browser will show a security warning: choose "Advanced" or "Details", then continue.',
          `To get rid of the warning, open ${url}/#trust. The SHA-256 fingerprint is`,
          `  ${ca}`,
        ]),
    ...(login ? ['The QR code and the link each log you in once, and expire after an hour.'] : []),
    ...(otherUrls.length > 0 ? [`Other addresses: ${otherUrls.join(', ')}`] : []),
    `On your network ${context.bold(await address())}`,
    qrCode(await address(), context),
  ]
}
