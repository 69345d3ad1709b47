start_server; tiny_vm; booted 1
wl snapshot create web first; says first wl snapshot ls web
wl stop web; wl start web; booted 2
fails stop wl snapshot restore web first
wl stop web; halt s1; serve s1; soon wl snapshot ls web
wl snapshot restore web first; wl start web
boots() { logs | grep -ao 'guest: run [0-9]' | tr -dc 0-9; }
soon says '^122$' boots
wl snapshot rm web first; lacks first wl snapshot ls web
prismctl namespace set default --disk 1Mi
fails 'disk quota' wl snapshot create web second; lacks second wl snapshot ls web
