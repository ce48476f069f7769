witness: w1
cluster: quorate
i_have_lost: [w2, w3]
