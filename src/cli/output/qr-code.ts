/**
 * Renders QR codes for the terminal. Import this file dynamically, so that other commands don't
 * load the QR library.
 */
import { encodeQR } from 'qr'

/** Renders text as a QR code made of characters that a terminal can display. */
export function qrCode(text: string): string {
  return encodeQR(text, 'ascii').trimEnd()
}
