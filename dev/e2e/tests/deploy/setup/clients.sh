# shellcheck shell=bash
# Clients connect with the lines that `setup client` prints, and accept the certificates.

machines 1 2 3
follow_manual setup
programs=$HERE/programs

lines_for() { sed -n "/^$1/,/^\$/s/^  //p" said; }
has_written() { as . get --print-value-only "/app/$1" | contains "$1"; }

connect_all() { # the flags of `setup client`
    metastore setup client ~/prod "$@" --prefix /app/ >~/said
    cd ~/prod/clients/"$1" || return
    cp ~/said "$CHECKOUT"/compat/go.{mod,sum} .
    metastorectl del --yes --prefix /app/

    (PATH=$GO_PROGRAMS:$PATH && eval "$(lines_for etcdctl)")
    as . get /app/greeting | contains hello

    sed '/LINES/r /dev/stdin' "$programs/main.go.txt" < <(lines_for Go) >main.go
    HOME=$USER_HOME go run main.go
    has_written go

    { echo 'import etcd3, pathlib; file = pathlib.Path("password")' &&
        echo 'password = file.exists() and file.read_text().strip()' &&
        lines_for Python && echo 'client.put("/app/python", "python")'; } >main.py
    "$PYTHON_CLIENT/venv/bin/python" main.py
    has_written python

    # The program was compiled with these lines.
    lines_for Rust | fails grep -vFf <(sed -n 's/^ *\(let \(tls\|client\) \)/\1/p' "$CHECKOUT/dev/e2e/src/bin/printed-lines.rs")
    "$RUST_CLIENT"
    has_written rust
}

connect_all with-password --password
connect_all with-certificate

: The client of Java, and Python with its strict checks.
java -XX:TieredStopAtLevel=1 -cp "$JAVA_CLIENT/target/dependency/*" "$programs/Main.java"
has_written java
"$PYTHON_CLIENT/venv/bin/python" "$programs/strict.py" | contains etcdserver

: The client of Node, which cannot use TLS with an IP address.
machines 4
metastore setup cluster ~/named m1=db4.example.com
on 4 metastore setup install ~/named/m1.member
metastore setup client ~/named node --prefix /app/
cd ~/named/clients/node || exit

NODE_PATH=$NODE_CLIENT/node_modules node - <<'END'
const { readFileSync } = require("node:fs");
const { Etcd3 } = require("etcd3");

const credentials = {
  rootCertificate: readFileSync("ca.crt"),
  certChain: readFileSync("client.crt"),
  privateKey: readFileSync("client.key"),
};
const client = new Etcd3({ hosts: "https://db4.example.com:2379", credentials });

client.put("/app/node").value("node").then(() => client.close());
END
has_written node
