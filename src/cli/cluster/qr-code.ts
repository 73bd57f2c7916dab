/** Draws QR codes in the terminal. Import it dynamically, so that other commands don't run its library. */
import { encodeQR } from 'qr'

/** Draws a text as a QR code for a terminal. */
export function qrCode(text: string): string {
  return encodeQR(text, 'ascii').trimEnd()
}
