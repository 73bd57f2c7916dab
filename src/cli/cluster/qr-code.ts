/** Has a bundle of its own, so import it dynamically. */
import { encodeQR } from 'qr'

/** Draws a text as a QR code for a terminal. */
export function qrCode(text: string): string {
  return encodeQR(text, 'ascii').trimEnd()
}
