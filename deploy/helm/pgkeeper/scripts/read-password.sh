# Reads the Secret's value in PGPASSWORD as the nodes read --password-file: the first line, without a byte order mark.
# That may be a line of a password file.
PGPASSWORD=${PGPASSWORD#$'\xef\xbb\xbf'}
PGPASSWORD=${PGPASSWORD%%[$'\r\n']*}
PGPASSWORD=$(sed -E '/^\*:\*:\*:[^:]+:/ { s///; s/\\(.)/\1/g; }' <<< "$PGPASSWORD")
